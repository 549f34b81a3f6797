package memberfile

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// LoadRecovery returns the last recovery of the data in dir, or nil if none is known.
func LoadRecovery(dir string) *clusterspec.Recovery {
	text, _ := os.ReadFile(filepath.Join(dir, layout.Recovery))
	r := new(clusterspec.Recovery)
	if json.Unmarshal(text, r) != nil {
		return nil
	}
	return r
}

// SaveRecovery records r for the data in dir.
func SaveRecovery(dir string, r clusterspec.Recovery) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, layout.Recovery), text)
}

// Request is a command's request that the server in a data directory continue alone. It is a lock on
// layout.Recovering, so it ends with the command: no signal, crash or reboot leaves it in force.
type Request struct{ file *os.File }

// RequestState says whether a data directory has a Request.
type RequestState int

// The states.
const (
	NoRequest RequestState = iota
	Requested
	Abandoned // the command has ended before the server took its request
)

// ErrAbandoned is the state Abandoned as an error.
var ErrAbandoned = errors.New("the recovery was interrupted")

// NewRequest makes a request in dir. The caller must call End.
func NewRequest(dir string) (*Request, error) {
	file, err := os.OpenFile(filepath.Join(dir, layout.Recovering), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(syscall.Flock(int(file.Fd()), syscall.LOCK_EX), durable.Sync(dir)); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Request{file}, nil
}

// End abandons the request, unless the server has taken it, which it reports.
func (r *Request) End() (taken bool) {
	_ = r.file.Close() // nothing was written
	_, err := os.Stat(r.file.Name())
	return errors.Is(err, fs.ErrNotExist)
}

// RequestIn returns the state of dir. A request that cannot be read is not in force.
func RequestIn(dir string) RequestState {
	file, err := os.Open(filepath.Join(dir, layout.Recovering))
	if errors.Is(err, fs.ErrNotExist) {
		return NoRequest
	}
	if err != nil {
		return Abandoned
	}
	defer file.Close()
	if errors.Is(syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return Requested
	}
	return Abandoned
}

// TakeRequest is the server's last step before it continues alone. It returns ErrAbandoned if the command has ended.
func TakeRequest(dir string) error {
	if RequestIn(dir) == Abandoned {
		return ErrAbandoned
	}
	return DropRequest(dir)
}

// DropRequest removes any request from dir.
func DropRequest(dir string) error {
	if layout.Lacks(dir, layout.Recovering) {
		return nil
	}
	return errors.Join(os.Remove(filepath.Join(dir, layout.Recovering)), durable.Sync(dir))
}
