package listen

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"os/user"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// admitUser lets one more user connect to a socket with this mode, through a POSIX ACL. A group
// is of no use to a process that runs without its user's groups, as k0s runs kube-apiserver.
func admitUser(path, name string, mode fs.FileMode) error {
	uid, err := lookupUser(name)
	if err != nil {
		return err
	}
	// The format is in Linux's posix_acl_xattr.h.
	const (
		version                                        = 2
		tagOwner, tagUser, tagGroup, tagMask, tagOther = 0x01, 0x02, 0x04, 0x10, 0x20
		readWrite                                      = 6
	)
	type entry struct {
		tag, permissions uint16
		id               uint32
	}
	owner, group, other := uint16(mode>>6&7), uint16(mode>>3&7), uint16(mode&7)
	acl, err := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, []entry{
		{tagOwner, owner, 0}, {tagUser, readWrite, uid}, {tagGroup, group, 0}, {tagMask, group | readWrite, 0}, {tagOther, other, 0},
	})
	if err != nil {
		return err
	}
	if err := unix.Lsetxattr(path, "system.posix_acl_access", acl, 0); err != nil {
		return fmt.Errorf("let user %s use unix socket %s: %w: this needs Linux and a file system with ACLs", name, path, err)
	}
	return nil
}

func lookupUser(name string) (uint32, error) {
	if strings.Trim(name, "0123456789") != "" {
		u, err := user.Lookup(name)
		if err != nil {
			return 0, fmt.Errorf("user %q of the unix sockets: %w: create the user; under k0s, k0s install controller does that", name, err)
		}
		name = u.Uid
	}
	uid, err := strconv.ParseUint(name, 10, 32)
	return uint32(uid), err
}
