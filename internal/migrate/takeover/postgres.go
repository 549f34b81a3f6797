package takeover

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/keelson-io/keelson/internal/snapshot/kine"
	"github.com/keelson-io/keelson/internal/storage/libpq"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
)

// defaultDatabase is kine's.
const defaultDatabase = "kubernetes"

// postgres is a URL in libpq's notation, with a query.
type postgres struct {
	url  string
	pool string // more parameters for keelson
}

func parsePostgres(text string, opt Options) (Endpoint, error) {
	u, err := url.Parse("postgres://" + cmp.Or(text, "postgres:postgres@localhost/"))
	var params url.Values
	if err == nil {
		params, err = url.ParseQuery(keepPlus(u.RawQuery))
	}
	if err != nil || u.Fragment != "" {
		return nil, errors.New("write postgres://user:password@host:port/database, and percent-encode special characters")
	}
	if unclearDatabase.MatchString(u.RawQuery) {
		return nil, errors.New("the parameter that names the database is empty, or has a space or a +, which kine releases read differently: " +
			"name the database in the URL's path instead")
	}
	u.Path = "/" + strings.ToLower(cmp.Or(strings.TrimPrefix(u.Path, "/"), defaultDatabase))
	for name, values := range params {
		params[name] = values[:1] // as in kine, but unlike in libpq
	}
	for name, file := range map[string]string{"sslrootcert": opt.CAFile, "sslcert": opt.CertFile, "sslkey": opt.KeyFile} {
		if file != "" && !params.Has(name) {
			params.Set(name, file)
			params.Set("sslmode", cmp.Or(params.Get("sslmode"), "verify-full"))
		}
	}
	params.Set("connect_timeout", cmp.Or(params.Get("connect_timeout"), "5"))
	u.RawQuery = strings.ReplaceAll(params.Encode(), "+", "%20")
	p := postgres{url: u.String(), pool: poolParam(opt)}
	if params.Has("schema") {
		return nil, errors.New("kine has no parameter schema: use search_path")
	}
	if err := checkDatastore(p.url + p.pool); err != nil {
		return nil, err
	}
	return shared{p}, nil
}

// unclearDatabase matches a query for which keelson could pick another database than kine, and start empty.
var unclearDatabase = regexp.MustCompile(`(^|&)(dbname|database)=($|&|[^&]*([+ ]|%20))`)

// keepPlus escapes each + that is not meant as a space. kine 0.17.8 takes it literally, as libpq
// does. With older drivers it was a space, which makes sense only in options and between schemas.
func keepPlus(query string) string {
	params := strings.Split(query, "&")
	for i, param := range params {
		if strings.HasPrefix(param, "search_path=") {
			param = strings.NewReplacer(",+", ",%20", "%2C+", ",%20").Replace(param)
		}
		if !strings.HasPrefix(param, "options=") {
			params[i] = strings.ReplaceAll(param, "+", "%2B")
		}
	}
	return strings.Join(params, "&")
}

// poolParam limits keelson's pool if kine's limit is lower than its default size.
func poolParam(opt Options) string {
	const defaultConns = 8
	if opt.MaxConnections <= 0 || opt.MaxConnections >= defaultConns {
		return ""
	}
	return fmt.Sprint("&pool_max_conns=", max(opt.MaxConnections, sqllog.MinConns))
}

const selectSchema = `SELECT COALESCE((SELECT nspname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = to_regclass('kine')),
	current_schema(), ''), COALESCE(current_schema(), ''), current_user = 'keelson' OR to_regnamespace('keelson_public') IS NOT NULL`

// selectHiding returns the schema that hides public.kine from its owner in the default search_path, if any.
const selectHiding = `SELECT COALESCE((SELECT own.nspname::text FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	JOIN pg_namespace own ON own.nspname = pg_get_userbyid(relowner)
	WHERE relname = 'kine' AND n.nspname = 'public' AND ($1::text = 'public' OR $1::text = own.nspname::text)
		AND current_setting('search_path') LIKE '"$user"%'), '')`

// selectStray reports whether the schema $1 is missing, while the default schema has a store that no takeover has made.
const selectStray = `SELECT NOT EXISTS (SELECT 1 FROM pg_namespace WHERE nspname::text = $1::text)
	AND COALESCE(bool_and(relname = 'head'), false) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	WHERE nspname = 'keelson' AND relname = 'head' OR nspname = 'public' AND relname = '` + stateTable + `'`

func (p postgres) connect(ctx context.Context, create bool) (*connection, error) {
	u, err := libpq.Parse(p.url)
	if err != nil {
		return nil, err
	}
	u.Defaults["application_name"] = "keelson takeover"
	if u.Params["default_query_exec_mode"] != "simple_protocol" {
		u.Params["default_query_exec_mode"] = "exec" // works behind any pooler
	}
	config, err := u.Config()
	if err != nil {
		return nil, err
	}
	u.KeepEncoding(config)
	config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	if err := checkOnePrimary(ctx, config); err != nil {
		return nil, err
	}
	db := stdlib.OpenDB(*config)
	var schema, first, hiding string
	var avoid, stray bool
	err = db.QueryRowContext(ctx, selectSchema).Scan(&schema, &first, &avoid)
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok && pgErr.Code == "3D000" { // no such database
		if !create {
			return nil, errors.Join(noDatabaseError{fmt.Errorf("PostgreSQL: %w", pgErr), &postgresDialect}, db.Close())
		}
		maintenance := config.Copy()
		maintenance.Database = "postgres"
		if err = execOnce(ctx, stdlib.OpenDB(*maintenance), "CREATE DATABASE "+pgx.Identifier{config.Database}.Sanitize()); err == nil {
			err = db.QueryRowContext(ctx, selectSchema).Scan(&schema, &first, &avoid)
		}
	}
	if err == nil && schema == "" {
		err = errors.New("no schema of the search_path exists")
	}
	if err == nil {
		err = db.QueryRowContext(ctx, selectHiding, schema).Scan(&hiding)
	}
	own := ownSchema(schema, avoid)
	if err == nil {
		err = db.QueryRowContext(ctx, selectStray, own).Scan(&stray)
	}
	if err != nil { // the driver's message has one line for each address
		return nil, errors.Join(fmt.Errorf("PostgreSQL: %s", strings.Join(strings.Fields(libpq.ExplainNoTLS(err).Error()), " ")), db.Close())
	}
	if schema != first { // a starting kine would create a table in the first schema, but a running one still uses this one
		return nil, errors.Join(refusef("the table kine is in the schema %[1]q, not in %[2]q, where the search_path begins, so it may be another cluster's. "+
			"To use it, set search_path=%[3]s in the endpoint, also for kine. For a new cluster, set search_path=%[4]s",
			schema, first, inSearchPath(schema), inSearchPath(first)), db.Close())
	}
	state, head := pgx.Identifier{schema, stateTable}.Sanitize(), pgx.Identifier{own, "head"}.Sanitize()
	return &connection{
		table:  table{db, &postgresDialect},
		source: p.url, options: kine.Options{WhileRunning: true},
		datastore: p.url + p.pool + "&schema=" + own,
		state:     tableName{state, state}, head: tableName{head, head},
		headRow: "id = 1", hiding: hiding, stray: strayError(stray, own),
	}, nil
}

var lowerSchema = regexp.MustCompile(`^[a-z0-9_-]+$`)

// inSearchPath writes schema for the search_path of a URL. PostgreSQL folds an unquoted name to lower case.
func inSearchPath(schema string) string {
	if lowerSchema.MatchString(schema) {
		return schema
	}
	return strings.ReplaceAll(url.QueryEscape(pgx.Identifier{schema}.Sanitize()), "+", "%20")
}

// ownSchema returns keelson's schema for the kine table in schema. Clusters that share a
// database differ in their search_path. A schema with the user's name would come first in the
// default search_path, and kine would create a new table there. So avoid is set for the user
// keelson, and for every user once that one has taken over.
func ownSchema(schema string, avoid bool) string {
	if schema == "public" && !avoid {
		return "keelson"
	}
	return sqllog.KineSchema(schema)
}

// execOnce runs a statement and closes db.
func execOnce(ctx context.Context, db *sql.DB, statement string) error {
	_, err := db.ExecContext(ctx, statement)
	return errors.Join(err, db.Close())
}
