// Package libpq reads the URL of a PostgreSQL database as PostgreSQL's own programs do,
// and makes a pgx configuration from it.
//
//	postgres://user:password@host1:port1,host2:port2/database?name=value&name=value
//
// # Parsing
//
// The text is split where libpq splits it: user and password end at the first @, the
// database at the first ?. Every part is percent-decoded, and nothing else: a + stays a
// +. Package net/url is stricter in some places and less strict in others.
//
// A parameter comes from the URL, else from the service that the URL names, else from the
// environment (PGHOST and so on). params.go says how each parameter is handled. A
// parameter that libpq does not know is a setting of the server, as in pgx.
//
// # Passwords
//
// Invariant: no error, no String and no DNS query contains any part of a password. An
// unencoded / or @ in a password moves the places where the text is split, so that a part
// of the password would become a host, a port or a database. Such a URL is refused, with
// the characters to write instead. The cost is one difference from psql: an @ in the name
// of a database must be written as %40.
//
// # Renewed files
//
// [URL.Config] reads the service, the password and the certificates from their files.
// Call it for each new connection to use renewed files.
//
// Tokens that are valid for minutes also come from a file (password_file), which another
// program renews. keelson does not run a program for each connection: the container image
// would have to contain it, and the provider of tokens would have to answer whenever the
// database has restarted.
package libpq
