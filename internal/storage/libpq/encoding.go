package libpq

import "github.com/jackc/pgx/v5"

// KeepEncoding makes c use the URL's client_encoding, or else the server's default, as a plain pgx
// client such as kine does. In a LATIN1 database, UTF8 would change the text that such a client has stored.
func (u *URL) KeepEncoding(c *pgx.ConnConfig) {
	const name = "client_encoding"
	delete(c.RuntimeParams, name)
	if value := u.Params[name]; value != "" && value != "auto" { // the server does not know libpq's auto
		c.RuntimeParams[name] = value
	}
}
