package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// debugVars are the parts of etcd's /debug/vars that have a meaning here. The command
// line is left out, since it may contain the password of a database.
type debugVars struct {
	MemStats   runtime.MemStats `json:"memstats"`
	RaftStatus raftStatus       `json:"raft.status"`
}

type raftStatus struct {
	ID      string `json:"id"`
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	Lead    string `json:"lead"`
	State   string `json:"raftState"`
	Applied uint64 `json:"applied"`
}

func (s *Server) serveDebugVars(w http.ResponseWriter, r *http.Request) {
	status, err := (&maintenanceServer{Server: s}).Status(r.Context(), &pb.StatusRequest{})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	vars := debugVars{RaftStatus: raftStatus{
		ID: fmt.Sprintf("%x", s.cfg.MemberID), Term: status.RaftTerm, Commit: status.RaftIndex,
		Lead: fmt.Sprintf("%x", status.Leader), State: "StateFollower", Applied: status.RaftAppliedIndex,
	}}
	if status.Leader == s.cfg.MemberID {
		vars.RaftStatus.State = "StateLeader"
	}
	runtime.ReadMemStats(&vars.MemStats)
	body, _ := json.Marshal(vars)
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = w.Write(body)
}
