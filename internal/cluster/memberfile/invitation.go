package memberfile

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Invitation says that a person has asked an empty node to join, which then holds even if its machine has left for good.
// It is the file layout.Invited, which may be empty, so that an operator can create it.
type Invitation struct {
	Exists bool
	List   int // how many nodes the person has listed as the whole cluster, if any
}

// LoadInvitation returns that of the data directory dir.
func LoadInvitation(dir string) Invitation {
	text, err := os.ReadFile(filepath.Join(dir, layout.Invited))
	list, _ := strconv.Atoi(strings.TrimSpace(string(text))) // an empty file has no list
	return Invitation{Exists: err == nil || errors.Is(err, os.ErrPermission), List: max(list, 0)}
}

// Invite makes the node in dir, which has no membership, a new one that a person wants in the cluster.
func Invite(dir string, list int) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if s := Load(dir); s.Former != 0 || s.Retired != "" {
		s.Former, s.Retired = 0, ""
		if err := s.save(dir); err != nil {
			return err
		}
	}
	return durable.Write(filepath.Join(dir, layout.Invited), []byte(strconv.Itoa(list)+"\n"))
}

// EndInvitation is called once the node in dir is a member.
func EndInvitation(dir string) error {
	if layout.Lacks(dir, layout.Invited) {
		return nil
	}
	return errors.Join(os.Remove(filepath.Join(dir, layout.Invited)), durable.Sync(dir))
}
