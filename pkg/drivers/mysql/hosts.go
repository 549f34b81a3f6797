package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strconv"

	"github.com/keelson-io/keelson/internal/storage/hostselect"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

const (
	showNodeState = "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_local_state', 'wsrep_cluster_size')"
	stateSynced   = "4"
)

// Busy implements hostselect.Prober.
func (*connector) Busy(err error) bool { return classifier{}.Class(err).Busy }

// Probe implements hostselect.Prober.
func (c *connector) Probe(ctx context.Context, host string) (*hostselect.Probe, error) {
	p := &hostselect.Probe{}
	db := sql.OpenDB(probeConnector{c, host, p})
	my, err := db.Conn(ctx)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	q := conn{my: my}
	p.Reader = sqllog.HostReader{
		Querier: q, Errors: classifier{}, CountersSQL: selectCounters, LineageSQL: selectLineage, InstancesSQL: selectInstances,
	}
	p.Close = func() { q.close(); _ = db.Close() }
	if err := describeHost(ctx, q, p); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// describeHost fills in p.Unwritable, p.Peers and p.Follows.
func describeHost(ctx context.Context, c conn, p *hostselect.Probe) error {
	var writes bool
	if err := c.QueryRow(ctx, "SELECT "+writable).Scan(&writes); err != nil {
		return err
	}
	if !writes {
		p.Unwritable = errReadOnly
	}
	switch _, galera, err := serverOf(c.my); {
	case err != nil:
		return err
	case !galera && writes:
		return c.my.Raw(func(raw any) (err error) {
			p.Follows, err = raw.(*preparedConn).follows(ctx)
			return err
		})
	case !galera:
		return nil
	}
	var name, value string
	status := make(map[string]string)
	err := c.Each(ctx, showNodeState, nil, []any{&name, &value}, func() error {
		status[name] = value
		return nil
	})
	if p.Peers, _ = strconv.Atoi(status["wsrep_cluster_size"]); status["wsrep_local_state"] != stateSynced {
		p.Peers = -1 // a donor may block for as long as its transfer or backup takes
	}
	return err
}

// follows reports whether the server replicates from another one, or waits for it. MySQL tells only users with
// the REPLICATION CLIENT privilege, which is optional.
func (p *preparedConn) follows(ctx context.Context) (running bool, err error) {
	if p.mariaDB {
		err = session{p}.query(ctx, "SHOW GLOBAL STATUS LIKE 'Slaves_running'", func(row []driver.Value) error {
			running = text(row[1]) != "0"
			return nil
		})
	} else {
		const applier = 11 // the column Replica_SQL_Running
		read := func(row []driver.Value) error {
			running = running || len(row) > applier && text(row[applier]) == "Yes"
			return nil
		}
		err = session{p}.query(ctx, "SHOW REPLICA STATUS", read)
		if isCode(err, codeSyntax) { // before 8.0.22
			err = session{p}.query(ctx, "SHOW SLAVE STATUS", read)
		}
	}
	if serverError(err) != nil {
		err = nil
	}
	return running, err
}

// probeConnector makes the connection of a probe.
type probeConnector struct {
	*connector
	host  string
	probe *hostselect.Probe
}

// Connect also reaches a server that the log must not write to, since its data still counts.
func (c probeConnector) Connect(ctx context.Context) (driver.Conn, error) {
	cfg, err := c.configFor(c.host)
	if err != nil {
		return nil, err
	}
	conn, err := c.logins.try(ctx, cfg, dial)
	if isCode(err, codeNoDatabase) {
		cfg.DBName = ""
		conn, err = c.logins.try(ctx, cfg, dial)
	}
	if err != nil {
		return nil, c.set.explainLogin(err)
	}
	prepared, err := c.prepare(ctx, conn, true)
	if err == nil {
		return prepared, nil
	}
	c.probe.Unwritable = err
	if prepared, failed := newConnector(c.set, nil, true).prepare(ctx, conn, true); failed == nil {
		return prepared, nil
	}
	return nil, errors.Join(err, conn.Close())
}
