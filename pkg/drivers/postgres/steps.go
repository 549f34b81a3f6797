package postgres

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// pgx.Batch returns no result before the last statement has run. A pipelined append needs its own sooner, so it uses pgconn.Pipeline,
// and does here what pgx would do for it.

// step is a statement among several that share a round trip.
type step struct {
	sql  string
	args []any
	read func(pgx.Rows) error // nil if only its success matters
}

func batchOf(steps []step) *pgx.Batch {
	var batch pgx.Batch
	for _, s := range steps {
		if queued := batch.Queue(s.sql, s.args...); s.read != nil {
			queued.Query(s.read)
		}
	}
	return &batch
}

// errNotSent marks a failure before the append was sent.
var errNotSent = errors.New("prepare the append")

// describe learns the types of the steps that the session does not know yet, in one round trip.
func (c conn) describe(ctx context.Context, steps []step) error {
	s := sessionOf(c.pg)
	var fresh []string
	for _, step := range steps {
		if s.described[step.sql] == nil && !slices.Contains(fresh, step.sql) {
			fresh = append(fresh, step.sql)
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	pipeline := c.pg.PgConn().StartPipeline(ctx)
	for _, query := range fresh {
		pipeline.SendPrepare(s.statementName(query), query, nil)
	}
	err := pipeline.Sync()
	for i := 0; i < len(fresh) && err == nil; i++ {
		var result any
		result, err = pipeline.GetResults()
		if described, ok := result.(*pgconn.StatementDescription); ok {
			described.Name = s.statementName(fresh[i])
			s.described[fresh[i]] = described
		}
	}
	closeErr := pipeline.Close()
	return cmp.Or(err, closeErr)
}

// statementName is empty if the session keeps no statements. Otherwise it follows from the text: see proxy.go.
func (s *session) statementName(query string) string {
	if !s.prepares {
		return ""
	}
	return fmt.Sprintf("keelson_%.24x", sha256.Sum256([]byte(query)))
}

// sendSteps sends steps that were described, and asks the server for the results of the first early ones before it runs the rest.
func (c conn) sendSteps(pipeline *pgconn.Pipeline, steps []step, early int) error {
	described, encoded := sessionOf(c.pg).described, make([]pgx.ExtendedQueryBuilder, len(steps))
	for i, s := range steps {
		if err := encoded[i].Build(c.pg.TypeMap(), described[s.sql], s.args); err != nil {
			return fmt.Errorf("%w: %w", errNotSent, err)
		}
	}
	for i, s := range steps {
		if i == early {
			pipeline.SendFlushRequest()
		}
		args, d := &encoded[i], described[s.sql]
		if d.Name == "" {
			pipeline.SendQueryParams(s.sql, args.ParamValues, d.ParamOIDs, args.ParamFormats, args.ResultFormats)
		} else {
			pipeline.SendQueryStatement(d, args.ParamValues, args.ParamFormats, args.ResultFormats)
		}
	}
	return pipeline.Sync()
}

// readSteps passes the next results of pipeline to steps.
func (c conn) readSteps(pipeline *pgconn.Pipeline, steps []step) error {
	for _, s := range steps {
		result, err := pipeline.GetResults()
		if err != nil {
			return err
		}
		reader, ok := result.(*pgconn.ResultReader)
		if !ok {
			return fmt.Errorf("a statement has the result %T", result)
		}
		rows := pgx.RowsFromResultReader(c.pg.TypeMap(), reader)
		if s.read != nil {
			err = s.read(rows)
		}
		rows.Close()
		if err = cmp.Or(rows.Err(), err); err != nil {
			return err
		}
	}
	return nil
}

// scanOne reads the only row of a step.
func scanOne(dest ...any) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		_, err := pgx.CollectOneRow(rows, func(row pgx.CollectableRow) (any, error) { return nil, row.Scan(dest...) })
		return err
	}
}
