package libpq

import (
	"context"
	"encoding/hex"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// Prepare makes a new connection read bytea in both text formats of the server. pgx knows
// only the newer one. But bytea_output is a setting of the role, the database or the
// server, and a pooler lets no client change it. The query modes exec and simple_protocol
// receive text.
func Prepare(_ context.Context, c *pgx.Conn) error {
	c.TypeMap().RegisterType(byteaType)
	return nil
}

var byteaType = &pgtype.Type{Name: "bytea", OID: pgtype.ByteaOID, Codec: byteaCodec{}}

type byteaCodec struct{ pgtype.ByteaCodec }

// PlanScan implements pgtype.Codec.
func (c byteaCodec) PlanScan(m *pgtype.Map, oid uint32, format int16, target any) pgtype.ScanPlan {
	plan := c.ByteaCodec.PlanScan(m, oid, pgtype.BinaryFormatCode, target)
	if format == pgtype.TextFormatCode && plan != nil {
		return textBytea{plan}
	}
	return plan
}

// textBytea decodes text and passes the bytes to the plan for binary values.
type textBytea struct{ next pgtype.ScanPlan }

// Scan implements pgtype.ScanPlan.
func (p textBytea) Scan(src []byte, dst any) error {
	if src == nil {
		return p.next.Scan(nil, dst)
	}
	value, err := decodeBytea(src)
	if err != nil {
		return err
	}
	return p.next.Scan(value, dst)
}

// decodeBytea decodes \x00ff, the format hex, or \000\377, the format escape,
// which never begins with \x.
func decodeBytea(text []byte) ([]byte, error) {
	if len(text) >= 2 && text[0] == '\\' && text[1] == 'x' {
		value := make([]byte, hex.DecodedLen(len(text)-2))
		_, err := hex.Decode(value, text[2:])
		return value, err
	}
	value := make([]byte, 0, len(text))
	for len(text) > 0 {
		switch {
		case text[0] != '\\':
			value, text = append(value, text[0]), text[1:]
		case len(text) >= 2 && text[1] == '\\':
			value, text = append(value, '\\'), text[2:]
		case len(text) >= 4 && text[1] <= '3' && isOctal(text[1]) && isOctal(text[2]) && isOctal(text[3]):
			value, text = append(value, (text[1]-'0')<<6|(text[2]-'0')<<3|(text[3]-'0')), text[4:]
		default:
			return nil, errors.New("a value of type bytea is in neither of PostgreSQL's formats")
		}
	}
	return value, nil
}

func isOctal(c byte) bool { return c >= '0' && c <= '7' }
