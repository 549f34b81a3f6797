package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/paced"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
)

// OpenSnapshot fetches a snapshot of the server, with everything, including history. The
// snapshot is in a temporary file until Close. open opens that file and then owns it.
// report, if not nil, gets the number of bytes received, and the total.
func OpenSnapshot(
	ctx context.Context, client *clientv3.Client, aside snapshot.Aside, open func(*os.File) (*etcdfile.Reader, error), report func(done, total int64),
) (snapshot.Source, error) {
	// A snapshot comes from one member, which may lag behind the others.
	now, err := client.Get(ctx, "\x00")
	if err != nil {
		return nil, err
	}
	var file *os.File
	err = Fetch(ctx, client, func(size int64) (io.Writer, error) {
		var err error
		file, err = aside.File(size)
		return paced.NewWriter(file), err
	}, report)
	if err != nil {
		if file != nil {
			err = errors.Join(err, file.Close())
		}
		return nil, err
	}
	r, err := open(file)
	if err != nil {
		return nil, err
	}
	if got := r.State().Revision; got < now.Header.Revision {
		return nil, errors.Join(fmt.Errorf("the snapshot has revision %d, but the server was at %d before: this member lags behind, try another one", got, now.Header.Revision), r.Close())
	}
	return r, nil
}
