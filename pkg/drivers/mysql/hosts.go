package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"slices"
	"strconv"

	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/hostselect"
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
	if err := my.Raw(func(raw any) error { return raw.(*preparedConn).describe(ctx, p) }); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// describe fills in Unwritable, Peers and Follows.
func (p *preparedConn) describe(ctx context.Context, host *hostselect.Probe) error {
	rows, err := session{p}.rows(ctx, "SELECT "+writable)
	switch {
	case len(rows) == 0:
		return cmp.Or(err, sql.ErrNoRows)
	case !isOn(rows[0][0]):
		host.Unwritable = errReadOnly
	case !p.galera:
		host.Follows, err = p.follows(ctx)
	}
	if !p.galera {
		return err
	}
	status, err := session{p}.values(ctx, showNodeState)
	if host.Peers, _ = strconv.Atoi(status["wsrep_cluster_size"]); status["wsrep_local_state"] != stateSynced {
		host.Peers = -1 // a donor may block for as long as its transfer or backup takes
	}
	return err
}

// follows reports whether the server replicates from another one, or waits for it. MySQL tells only users with
// the REPLICATION CLIENT privilege, which is optional.
func (p *preparedConn) follows(ctx context.Context) (running bool, err error) {
	if p.mariaDB {
		rows, err := session{p}.optionalRows(ctx, "SHOW GLOBAL STATUS LIKE 'Slaves_running'")
		return len(rows) > 0 && rows[0][1] != "0", err
	}
	const applier = 11                                                                    // the column Replica_SQL_Running
	rows, err := session{p}.optionalRows(ctx, "SHOW REPLICA STATUS", "SHOW SLAVE STATUS") // renamed in 8.0.22
	return slices.ContainsFunc(rows, func(row []string) bool { return len(row) > applier && row[applier] == "Yes" }), err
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
