package witness

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"regexp"
	"sync"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// Errors of a Store.
var (
	// ErrConflict: another version has taken the serial number. This swap will never land.
	ErrConflict = errors.New("the witness's record has changed")

	// ErrMissing: the location lacks the record, or a version that this process has seen.
	ErrMissing = errors.New("the witness's record is missing: its share is not mounted, this node sees other storage at that location, or files were deleted")

	// ErrDamaged: a version is not as it was written.
	ErrDamaged = errors.New("the witness's record is damaged")
)

// Bucket stores immutable objects. It is safe for concurrent use.
type Bucket interface {
	// Create stores an object whole, unless the name is taken. After an error the
	// object may exist, or appear later.
	Create(ctx context.Context, name string, data []byte) error

	// Get returns an object, or fs.ErrNotExist. It may overlook recent objects.
	Get(ctx context.Context, name string) ([]byte, error)

	// Flush makes the objects that have been created durable.
	Flush(ctx context.Context) error

	// CheckWrites returns why the storage would refuse a new object. It runs meanwhile concurrently,
	// and waits for it.
	CheckWrites(ctx context.Context, meanwhile func()) error
}

// Open returns the bucket at a location, without accessing it. Package witnessbucket sets it during
// initialization, so that importing the protocol does not link an S3 client.
var Open = func(string) Bucket { return unlinked{} }

// unlinked is a witness that is always down.
type unlinked struct{}

var errUnlinked = errors.New("this program has no storage for a witness: import keelson's internal/cluster")

func (unlinked) Create(context.Context, string, []byte) error { return errUnlinked }
func (unlinked) Get(context.Context, string) ([]byte, error)  { return nil, errUnlinked }
func (unlinked) Flush(context.Context) error                  { return errUnlinked }
func (unlinked) CheckWrites(context.Context, func()) error    { return errUnlinked }

// Store keeps each version of a record in an object named after its serial number. Only one
// writer can create the next object, which makes that a compare-and-swap. Versions are never
// deleted, or a delayed writer could win a freed number. A Store is safe for concurrent use.
type Store struct {
	bucket           Bucket
	cluster, witness uint64

	mu   sync.Mutex
	seen Record // mu; the newest version read or written
}

// NewStore returns the store of a witness's record. It does not access the bucket.
func NewStore(bucket Bucket, cluster, witness uint64) *Store {
	return &Store{bucket: bucket, cluster: cluster, witness: witness}
}

// RecordName matches the name of a version of any record.
var RecordName = regexp.MustCompile(`^witness-[0-9a-f]{16}-[0-9a-f]{16}-\d+`)

func (s *Store) name(serial uint64) string {
	return fmt.Sprintf("witness-%016x-%016x-%010d", s.cluster, s.witness, serial)
}

// get returns a version, or ErrMissing.
func (s *Store) get(ctx context.Context, serial uint64) (Record, error) {
	data, err := s.bucket.Get(ctx, s.name(serial))
	if errors.Is(err, fs.ErrNotExist) {
		return Record{}, ErrMissing
	}
	if err != nil {
		return Record{}, err
	}
	r, err := decode(data)
	if err == nil && (r.Cluster != s.cluster || r.Witness != s.witness || r.Serial != serial) {
		err = fmt.Errorf("%w: it is a copy of another one", ErrDamaged)
	}
	if err != nil {
		return Record{}, fmt.Errorf("%s: %w", s.name(serial), err)
	}
	return r, nil
}

// Read returns the newest version that the bucket shows, which may be stale. It searches from
// the newest one seen, so its cost does not grow with the number of versions as a listing's would.
func (s *Store) Read(ctx context.Context) (Record, error) {
	s.mu.Lock()
	seen := s.seen
	s.mu.Unlock()
	r, err := s.get(ctx, max(1, seen.Serial))
	if err == nil && seen.Serial > 0 && r != seen {
		err = fmt.Errorf("%s: %w: the storage has replaced it", s.name(r.Serial), ErrDamaged)
	}
	for step := uint64(1); err == nil && step > 0; {
		var later Record
		switch later, err = s.get(ctx, r.Serial+step); {
		case errors.Is(err, ErrMissing):
			step, err = step/2, nil
		case err == nil:
			r, step = later, 2*step
			s.note(r)
		}
	}
	if err != nil {
		return Record{}, err
	}
	s.note(r)
	return r, nil
}

// Check is Read that also fails if the record is fenced, or the storage takes no writes.
func (s *Store) Check(ctx context.Context) (r Record, err error) {
	refusal := s.bucket.CheckWrites(ctx, func() { r, err = s.Read(ctx) })
	if fenced := r.Fenced(); fenced != nil {
		return Record{}, fenced // its pin does not mean that a node ran alone
	}
	return r, cmp.Or(err, refusal)
}

func (s *Store) note(r Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Serial > s.seen.Serial {
		s.seen = r
	}
}

// Fence makes the witness refuse all votes, after node was forced out of its cluster in term. Every
// leader so far had the vote of node or of the witness, so none can pin the record either. A leader
// that is pinned already does not read the record, and continues until it restarts.
func (s *Store) Fence(ctx context.Context, node, term uint64) error {
	for {
		r, err := s.Read(ctx)
		if err != nil {
			return err
		}
		r.Term, r.Vote, r.Last, r.Pin = max(r.Term, term)+1, node, Entry{Term: math.MaxUint64}, node
		if err := s.Swap(ctx, r); !errors.Is(err, ErrConflict) {
			return err
		}
	}
}

// Fenced returns an ErrDamaged if r is the result of Fence. The cluster may have outlived that, if a
// copy of a node was forced, or a node that was later replaced.
func (r Record) Fenced() error {
	if r.Last.Term != math.MaxUint64 {
		return nil
	}
	return ErrRevoked.Errorf("%w: %s", ErrDamaged, Revoked)
}

// ErrRevoked is the code of the error of Fenced.
const ErrRevoked advice.Code = "revoked"

// Revoked is its message. It must not change: older nodes report and recognize only the text.
const Revoked = "--force-new-cluster on a node, or on a copy of its data, has revoked the witness's vote"

// Swap replaces the version with r.Serial by the state in r; with serial 0 it creates the
// record. It returns nil if that is durable. After any error but ErrConflict the outcome is
// unknown, and the swap may still land.
func (s *Store) Swap(ctx context.Context, r Record) error {
	r.Cluster, r.Witness, r.Serial, r.Nonce = s.cluster, s.witness, r.Serial+1, rand.Text()
	if err := s.bucket.Create(ctx, s.name(r.Serial), r.encode()); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	flushed := make(chan error, 1) // concurrent, so a failover takes no longer
	go func() { flushed <- s.bucket.Flush(ctx) }()
	err := s.confirm(ctx, r)
	return cmp.Or(err, <-flushed)
}

// confirm returns nil if r is the stored version. A retransmitted request can fail its own
// condition, so only the nonce tells who has won.
func (s *Store) confirm(ctx context.Context, r Record) error {
	stored, err := s.get(ctx, r.Serial)
	if errors.Is(err, ErrMissing) {
		return fmt.Errorf("%s exists but cannot be read yet: on NFS, mount with lookupcache=positive; with S3, bypass any proxy that caches", s.name(r.Serial))
	}
	if err == nil && r.Serial > 1 { // if the share was unmounted after the read, any name is free
		_, err = s.get(ctx, r.Serial-1)
	}
	if err != nil {
		return err
	}
	if s.note(stored); stored != r {
		return ErrConflict
	}
	return nil
}
