package sqllog

import (
	"fmt"
	"hash/crc32"
	"regexp"
)

// KineFencedName is the name of the column "name" in kine's table after a takeover. Package kine knows it.
const KineFencedName = "name_taken_over_by_keelson"

var plainSchema = regexp.MustCompile(`^[A-Za-z0-9_-]{1,40}$`)

// KineSchema returns the PostgreSQL schema in which a takeover stores the data of the kine table
// in schema, unless it uses the default one.
func KineSchema(schema string) string {
	if plainSchema.MatchString(schema) {
		return "keelson_" + schema
	}
	return fmt.Sprintf("keelson_%08x", crc32.ChecksumIEEE([]byte(schema)))
}
