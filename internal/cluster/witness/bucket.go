package witness

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/pkg/backup"
)

// probeLifetime is how long a probe counts. Permissions and gateways change while a node runs.
const probeLifetime = 5 * time.Second

var errUnconditional = errors.New("the storage ignores conditional writes (If-None-Match), so both nodes could become the leader: use other storage for --witness")

var errCallsHang = errors.New("earlier calls still hang; if this lasts after the storage is back, restart this node")

// ErrHidden means that the storage answers, but its listing would omit the records.
var ErrHidden = errors.New("the storage does not list the objects at --witness, as MinIO does if an object has the name of the prefix: use another prefix")

// None is the value of --witness that removes the witness.
const None = "none"

// ParseLocation returns the form of --witness in which nodes compare it. It accesses no storage.
func ParseLocation(text string) (string, error) {
	if text == "" || text == None {
		return text, nil
	}
	b, err := objstore.Open(text, objstore.S3FromEnvironment())
	if err != nil {
		return "", errors.New(strings.TrimPrefix(err.Error(), backup.ErrUsage.Error()+": "))
	}
	if _, isDir := b.(objstore.Directory); isDir && !filepath.IsAbs(text) {
		return "", fmt.Errorf("use s3://bucket/prefix, the absolute path of a directory, or %s", None)
	}
	return b.String(), nil
}

// IsLoopback reports whether location is a bucket whose endpoint is an address of this machine,
// its host name, or a name that has led to it. It makes no DNS lookup, which could hang.
func IsLoopback(location string) bool {
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	if !strings.Contains(endpoint, "://") {
		endpoint = "//" + endpoint
	}
	u, err := url.Parse(endpoint)
	if !strings.HasPrefix(location, backup.S3Scheme) || err != nil {
		return false
	}
	ip := net.ParseIP(u.Hostname())
	if last, ok := resolved.Load(u.Hostname()); ok {
		ip, _ = last.(net.IP)
	}
	own, _ := net.InterfaceAddrs() // without them, only a note is missing
	host, _ := os.Hostname()       // likewise
	named := strings.EqualFold(u.Hostname(), "localhost") || host != "" && strings.EqualFold(u.Hostname(), host)
	return named || ip.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		subnet, ok := a.(*net.IPNet)
		return ok && subnet.IP.Equal(ip)
	})
}

// storage is a Bucket in a directory or in S3.
type storage struct {
	bucket objstore.Bucket
	err    error // why there is no bucket
	slots  slots

	probed     atomic.Pointer[time.Time] // when it last refused to replace an object
	unwritable atomic.Bool               // a write has failed, and none has succeeded since
	verdict    atomic.Pointer[error]     // of CheckAtomic; nil until there is one
}

// Open returns the bucket at a directory or an s3:// URL, without accessing it. Its calls return
// when their context ends, and fail unless the storage has just been seen to refuse a second create.
// After a failed write, reads also fail until the storage accepts a new object.
func Open(location string) Bucket { return open(location) }

func open(location string) *storage {
	s := &storage{slots: slots{mounts: func() string { return mountsOf(location) }}}
	s.bucket, s.err = objstore.Open(location, objstore.S3FromEnvironment())
	if s3, ok := s.bucket.(*backup.S3); ok && s.err == nil {
		hasten(s3.Transport())
	}
	if dir, ok := s.bucket.(objstore.Directory); ok { // it may vanish after the check
		s.bucket = objstore.Existing{Directory: dir}
	}
	return s
}

// Probe returns why a bucket from Open cannot hold a witness, or nil.
func Probe(ctx context.Context, b Bucket) error {
	_, err := b.Get(ctx, "keelson-probe") // the check before each call creates it
	return err
}

// Check is Read that also fails if the record is fenced, or the storage takes no writes. The probe does
// not show that: an S3 server may test its condition before the free space or the write quorum, and
// the kernel refuses a taken name before it asks a share for a link.
func (s *Store) Check(ctx context.Context) (Record, error) {
	var writing sync.WaitGroup
	var refusal error
	if opened, ok := s.bucket.(*storage); ok && opened.err == nil {
		opened.probed.Store(nil) // the storage may have changed since
		if s3, ok := opened.bucket.(*backup.S3); ok {
			defer s3.Transport().CloseIdleConnections() // frequent checks would keep them beyond idleTimeout
			writing.Go(func() { _, refusal = opened.run(ctx, func() ([]byte, error) { return nil, opened.tryWrite(ctx, s3) }) })
		} else {
			writing.Go(func() { _, refusal = opened.call(ctx, func() ([]byte, error) { return nil, opened.tryCreate(ctx) }) })
		}
	}
	r, err := s.Read(ctx)
	writing.Wait()
	if fenced := r.Fenced(); fenced != nil {
		return Record{}, fenced // its pin does not mean that a node ran alone
	}
	return r, cmp.Or(err, refusal)
}

// tryCreate returns why the storage would refuse a new version of a record.
func (s *storage) tryCreate(ctx context.Context) error {
	name := "keelson-probe-" + rand.Text()
	err := s.bucket.Create(ctx, name, []byte("keelson tests writes with this object.\n"))
	if err == nil || errors.Is(err, fs.ErrExist) { // a retransmitted request
		// A swap reads its version back. A new encryption key can deny that, while old objects stay readable.
		if _, err = s.bucket.Get(ctx, name); errors.Is(err, fs.ErrNotExist) { // Get may overlook recent objects
			err = nil
		}
	}
	_ = s.bucket.Delete(ctx, name) // the storage need not allow it
	return err
}

// tryWrite returns why s3 would refuse a new version of a record.
func (s *storage) tryWrite(ctx context.Context, s3 *backup.S3) error {
	err := s3.TryReadBack(ctx)
	switch response, answered := errors.AsType[minio.ErrorResponse](err); {
	case err == nil || errors.Is(err, backup.ErrNotRemoved) && !errors.Is(err, backup.ErrNotReplaced):
		return nil
	case backup.IsFull(err) || !answered:
		return err
	case response.StatusCode < http.StatusInternalServerError: // it may refuse only unconditional writes
		return s.tryCreate(ctx)
	}
	return s.createAny(ctx) // or only frequent writes to one key
}

// createAny writes an object with a new name.
func (s *storage) createAny(ctx context.Context) error {
	err := s.create(ctx, "keelson-probe-"+rand.Text(), []byte("keelson tests writes with this object.\n"))
	if errors.Is(err, fs.ErrExist) { // a retransmitted request
		return nil
	}
	return err
}

// flush writes one more object if b is in S3. MinIO syncs an object's content, but not the rename that
// publishes it, so a power cut could undo a pin. Syncing the next object also commits that rename,
// if both are on one journaling file system.
func flush(ctx context.Context, b Bucket) (err error) {
	if s, ok := b.(*storage); ok {
		if _, isS3 := s.bucket.(*backup.S3); isS3 {
			_, err = s.run(ctx, func() ([]byte, error) { return nil, s.createAny(ctx) })
		}
	}
	return err
}

// recordName matches the results of Store.name.
var recordName = regexp.MustCompile(`^witness-[0-9a-f]{16}-[0-9a-f]{16}-\d+`)

// Used reports whether location has a record of any cluster.
func Used(ctx context.Context, location string) (bool, error) {
	s := open(location)
	if s.err != nil {
		return false, s.err
	}
	found, err := s.run(ctx, func() ([]byte, error) {
		refusal := s.check(ctx) // storage that is full or read-only still shows its records
		sizes, err := s.bucket.Sizes(ctx)
		for name := range sizes {
			if recordName.MatchString(name) {
				return []byte(name), nil
			}
		}
		if _, listed := sizes["keelson-probe"]; err == nil && !listed { // the check creates it
			err = ErrHidden
		}
		return nil, cmp.Or(refusal, err)
	})
	return found != nil, err
}

// Create implements Bucket.
func (s *storage) Create(ctx context.Context, name string, data []byte) error {
	_, err := s.call(ctx, func() ([]byte, error) { return nil, s.create(ctx, name, data) })
	return err
}

func (s *storage) create(ctx context.Context, name string, data []byte) error {
	err := s.bucket.Create(ctx, name, data)
	s.unwritable.Store(err != nil && !errors.Is(err, fs.ErrExist))
	return err
}

// Get implements Bucket.
func (s *storage) Get(ctx context.Context, name string) ([]byte, error) {
	return s.call(ctx, func() ([]byte, error) { return s.bucket.Get(ctx, name) })
}

// call runs fn if the storage passes its check.
func (s *storage) call(ctx context.Context, fn func() ([]byte, error)) ([]byte, error) {
	return s.run(ctx, func() ([]byte, error) {
		if err := s.check(ctx); err != nil {
			return nil, err
		}
		return fn()
	})
}

// run runs fn in a goroutine that nobody waits for: a system call cannot be canceled.
func (s *storage) run(ctx context.Context, fn func() ([]byte, error)) ([]byte, error) {
	type result struct {
		data []byte
		err  error
	}
	done, tokens := make(chan result, 1), s.slots.current()
	select {
	case tokens <- struct{}{}:
		go func() {
			defer func() { <-tokens }()
			var r result
			r.data, r.err = fn()
			done <- r
		}()
	case <-ctx.Done():
		if len(tokens) == maxCalls {
			return nil, fmt.Errorf("the storage does not answer: %w: %w", ctx.Err(), errCallsHang)
		}
	}
	select {
	case r := <-done:
		return r.data, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("the storage does not answer: %w", ctx.Err())
	}
}

func (s *storage) check(ctx context.Context) error {
	if s.err != nil {
		return s.err
	}
	// A directory that is missing must not be created on the local disk, nor count as a missing object.
	if dir, ok := s.bucket.(objstore.Existing); ok {
		if _, err := os.Stat(dir.String()); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s does not exist: mount the share, or create the directory on it", dir)
		}
	}
	if s.unwritable.Load() { // a full bucket can pass the probe, whose object exists
		if err := s.createAny(ctx); err != nil {
			return err
		}
	}
	if at := s.probed.Load(); at != nil && time.Since(*at) < probeLifetime {
		return nil
	}
	err := objstore.Probe(ctx, s.bucket, errUnconditional)
	if err == nil {
		s.probed.Store(new(time.Now()))
	}
	return err
}
