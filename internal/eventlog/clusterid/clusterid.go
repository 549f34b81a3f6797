// Package clusterid has the stored form of the cluster ID that clients see in response headers.
//
// The ID is stored with the data. New data has an empty slot for it, which a restore or
// the first server fills. Data of releases that stored no ID has no slot, and keeps Legacy.
package clusterid

import (
	"fmt"
	"strconv"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Legacy is the ID that every server without a cluster had before IDs were stored.
const Legacy uint64 = 0x164cf1ca8391532e

// Format returns the stored form of id, which is also how etcd prints it.
func Format(id uint64) string { return fmt.Sprintf("%016x", id) }

// Parse reverses Format.
func Parse(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%w: the stored cluster ID %q is not a hexadecimal number above 0", eventlog.ErrCorrupt, text)
	}
	return id, nil
}
