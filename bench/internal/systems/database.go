package systems

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keelson-io/keelson/internal/testaid/launch"
)

// Each server has a database to itself, with default settings.

const (
	postgresUser = "bench"
	mariadbUser  = "bench"
)

// postgresDir returns the PostgreSQL directory of a server with its data in dir.
func postgresDir(data string) string { return filepath.Join(data, "pg") }

// postgresURL returns the URL of a database of the PostgreSQL at a host:port, or with its socket in a directory.
func postgresURL(at, database string) string {
	if _, _, err := net.SplitHostPort(at); err == nil {
		return "postgres://" + postgresUser + ":" + postgresPassword + "@" + at + "/" + database + "?sslmode=require"
	}
	u := url.URL{Scheme: "postgres", User: url.User(postgresUser), Path: "/" + database, RawQuery: url.Values{"host": {at}}.Encode()}
	return u.String()
}

// newDatabase prepares s.database, which runs as user if this program runs as root.
func (s *Server) newDatabase(dir, log, user string) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if s.database, err = launch.NewServer(dir, filepath.Join(s.Dir, log), user, "nobody"); err != nil {
		return err
	}
	s.database.OnCrash(s.crashed)
	return nil
}

func initFailed(dir string, err error) error {
	return fmt.Errorf("the user that the database runs as must have access to %s (see -dir): %w", dir, err)
}

// startMariaDB starts a MariaDB on the files in dir, or on new files.
func (s *Server) startMariaDB(dir string) (socket string, err error) {
	program, err := launch.FindMySQL("mariadbd")
	if err != nil {
		return "", err
	}
	if err := s.newDatabase(dir, "log-mariadb", "mysql"); err != nil {
		return "", err
	}
	db := &launch.MySQL{Server: s.database, Program: program}
	rights := fmt.Sprintf("CREATE USER IF NOT EXISTS %[1]s@localhost;\nGRANT ALL ON *.* TO %[1]s@localhost;\n", mariadbUser)
	if err := db.Init(rights); err != nil {
		return "", initFailed(dir, err)
	}
	return db.Socket(), db.Start()
}

// startPostgres adds files to dir, and starts a PostgreSQL on the cluster there, or on a new one with the system's database.
func (s *Server) startPostgres(dir string, files map[string]string, settings ...string) (*launch.Postgres, error) {
	bin, err := launch.FindPostgres()
	if err != nil {
		return nil, err
	}
	if err := s.newDatabase(dir, "log-postgres", "postgres"); err != nil {
		return nil, err
	}
	db := &launch.Postgres{Server: s.database, Bin: bin, Data: "cluster", Superuser: postgresUser, Settings: settings}
	s.pg = db
	if s.slowDisk {
		if err := db.ReplaceSyncs(false); err != nil {
			return nil, err
		}
	}
	for name, text := range files {
		if err := db.WriteFile(name, text); err != nil {
			return nil, err
		}
	}
	if _, err := os.Stat(db.Path(db.Data)); err == nil {
		return db, db.Start()
	}
	if err := db.Init(postgresPassword, "--auth-local=trust", "--auth-host=scram-sha-256"); err != nil {
		return nil, initFailed(dir, err)
	}
	if err := db.Start(); err != nil {
		return nil, err
	}
	return db, launch.Run(db.Client("createdb", s.postgres.database))
}

// stopDatabase takes PostgreSQL's signals: SIGINT shuts the database down cleanly, SIGQUIT ends it at once.
func (s *Server) stopDatabase(signal syscall.Signal) {
	switch {
	case s.mariadb && signal == syscall.SIGINT:
		signal = syscall.SIGTERM
	case s.mariadb:
		signal = syscall.SIGKILL
	}
	_ = s.database.End(signal) // it has exited in any case
}

// databaseProcesses returns the IDs of the processes of a running database, the main one first.
func (s *Server) databaseProcesses() []int {
	if s.database == nil || s.database.Process() == nil {
		return nil
	}
	main := s.database.Process()
	return append([]int{main.PID()}, main.Children()...)
}

// addDatabaseUsage adds the usage of all its processes, including those that have ended, without
// their memory, most of which is shared.
func (s *Server) addDatabaseUsage(total Usage) (Usage, error) {
	for i, pid := range s.databaseProcesses() {
		u, err := readUsage(pid, true)
		ended := errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH)
		if ended && i > 0 {
			continue // its usage is now counted in its parent
		}
		if err != nil {
			return total, err
		}
		total.CPU += u.CPU
		total.Written += u.Written
	}
	return total, nil
}
