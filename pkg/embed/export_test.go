package embed

// Settle takes the first step of a stop: the data is not opened again from here on.
func (s *Server) Settle() { s.backend.settle() }
