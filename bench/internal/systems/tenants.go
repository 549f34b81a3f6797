package systems

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// PerTenant returns the system as n processes with separate data. On PostgreSQL, each has its
// own database on one server. Client connects to each process in turn.
func (s System) PerTenant(n int) System {
	s.tenants = n
	return s
}

// tenantPlaces is startBelow for PerTenant.
func (s *Server) tenantPlaces(first place) (places []place, err error) {
	for i := range s.tenants {
		p := first
		p.tenant = strconv.Itoa(i)
		p.data, p.socket = filepath.Join(first.data, p.tenant), filepath.Join(s.Dir, "client"+p.tenant+".sock")
		places = append(places, p)
	}
	if s.postgres == nil {
		return places, nil
	}
	db, err := s.startPostgres(first.postgres, nil, "max_connections=1000")
	if err != nil {
		return nil, err
	}
	args := []string{"--no-psqlrc", "--set=ON_ERROR_STOP=1", postgresURL(first.postgres, s.postgres.database)}
	for _, p := range places {
		args = append(args, "--command=CREATE DATABASE "+s.postgres.database+p.tenant)
	}
	// The checkpoint keeps the new databases from being written during a measurement.
	return places, launch.Run(db.Tool("psql", append(args, "--command=CHECKPOINT")...))
}

// postgresProcesses returns the IDs of the processes of the server's PostgreSQL, if it has one.
func (s *Server) postgresProcesses() []int {
	if s.mariadb {
		return nil
	}
	return s.databaseProcesses()
}

// Connections returns the number of connections to the server's PostgreSQL.
func (s *Server) Connections() (n int) {
	for _, pid := range s.postgresProcesses() {
		if title, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil && bytes.Contains(title, []byte("[local]")) {
			n++
		}
	}
	return n
}

// Footprint returns the memory of the server's processes and of its PostgreSQL. Pages that they
// share, such as those of the program, count once.
func (s *Server) Footprint() (total int64) {
	pids := s.postgresProcesses()
	for _, p := range s.processes {
		pids = append(pids, p.cmd.Process.Pid)
	}
	for _, pid := range pids {
		sums, _ := fields(fmt.Sprintf("/proc/%d/smaps_rollup", pid)) // a process that has ended uses none
		total += sums["Pss"] << 10
	}
	return total
}
