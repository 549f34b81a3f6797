package embed

// Verdicts delivers the server's verdict on its own health whenever that changes, as one line for people.
// The rules are those of keelson status. The channel keeps only the newest line, and is never closed.
func (s *Server) Verdicts() <-chan string { return s.monitor.Verdicts }

// CheckHealth makes the server check itself now, and call Config.HeartbeatURL if it finds no problem. It does not wait.
func (s *Server) CheckHealth() { s.monitor.Check() }
