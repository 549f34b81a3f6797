package server

// clusterID returns the cluster ID for response headers.
func (s *Server) clusterID() uint64 {
	if s.cfg.ClientClusterID != nil {
		return s.cfg.ClientClusterID()
	}
	return s.cfg.ClusterID
}
