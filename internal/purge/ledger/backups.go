package ledger

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Object is a purge in a backup location. Its name shows a server without the private key whether it lacks the purge.
type Object struct {
	Series string // of the data
	Time   int64  // of the request, in Unix milliseconds
	ID     string
	Keys   string // the fingerprint of the public keys, or Plain
}

// Plain is Object.Keys without encryption.
const Plain = "plain"

// timeout keeps a location that hangs from holding up a purge or a restore.
const timeout = 10 * time.Second

var objectName = regexp.MustCompile(`^\.keelson-([0-9a-f]{16})\.purge-([0-9]{1,18})-([0-9a-f]{16})-([0-9a-z]+)$`)

// ObjectOf returns the object for a purge.
func ObjectOf(series string, p purge.Purge, keys agekey.Keys) Object {
	return Object{Series: series, Time: max(p.Time.UnixMilli(), 0), ID: p.ID(), Keys: cmp.Or(keys.Fingerprint, Plain)}
}

// Name returns the object's name in its location.
func (o Object) Name() string {
	return fmt.Sprintf("%s%s.purge-%d-%s-%s", inventory.HiddenPrefix, o.Series, o.Time, o.ID, o.Keys)
}

// Requested returns Time.
func (o Object) Requested() time.Time { return time.UnixMilli(o.Time) }

// Objects returns the purges among the names in a location.
func Objects(names []string) (all []Object) {
	for _, name := range names {
		if m := objectName.FindStringSubmatch(name); m != nil {
			at, _ := strconv.ParseInt(m[2], 10, 64) // 18 digits fit
			all = append(all, Object{Series: m[1], Time: at, ID: m[3], Keys: m[4]})
		}
	}
	return all
}

// Briefly abandons a request to a location that hangs.
func Briefly[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := objstore.WithTimeout(ctx, timeout, context.DeadlineExceeded)
	defer cancel()
	return objstore.Await(ctx, func() (T, error) { return request(ctx) })
}

// Put stores p as this object.
func (o Object) Put(ctx context.Context, in objstore.Store, p purge.Purge, keys agekey.Keys) error {
	text, _ := p.MarshalJSON() // it has only plain values
	if !keys.Encrypts() {
		return in.Put(ctx, o.Name(), text)
	}
	var sealed bytes.Buffer
	if err := keys.Encrypt(&sealed, bytes.NewReader(text)); err != nil {
		return err
	}
	return in.Put(ctx, o.Name(), sealed.Bytes())
}

// Reader reads purges from backup locations, and fetches each object once. It is for one goroutine.
type Reader struct {
	Keys agekey.Keys

	read   map[string]purge.Purge // by ID
	failed map[Object]error       // those that another attempt cannot decode either
}

// Read returns the purges of some objects. It fails only for a purge that none of its objects yields, and that
// none of have supersedes.
func (r *Reader) Read(ctx context.Context, in objstore.Store, objects []Object, have purge.List) (found purge.List, failed error) {
	if r.read == nil {
		r.read, r.failed = make(map[string]purge.Purge), make(map[Object]error)
	}
	for _, o := range objects {
		if _, known := r.read[o.ID]; known || r.failed[o] != nil {
			continue
		}
		text, err := Briefly(ctx, func(ctx context.Context) ([]byte, error) { return in.Get(ctx, o.Name()) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !objstore.IsDenied(err) {
			failed = err
			break
		}
		if err == nil {
			err = r.decode(o, text)
		}
		r.failed[o] = err
	}
	for _, o := range objects {
		superseded := func(p purge.Purge) bool { return p.Supersedes(o.ID, o.Requested()) }
		p, known := r.read[o.ID]
		if known {
			found = append(found, p)
		} else if err := r.failed[o]; err != nil && !slices.ContainsFunc(have, superseded) {
			failed = ErrUnreadable.Errorf("%s/%s, from %s: %w", in, o.Name(), o.Requested().UTC().Format(time.RFC3339), err)
		}
	}
	return found, failed
}

// ErrUnreadable means that a purge beside the backups is damaged, or needs another key or permission.
const ErrUnreadable advice.Code = "purge-unreadable"

func (r *Reader) decode(o Object, text []byte) error {
	if o.Keys != Plain {
		var plain bytes.Buffer
		if err := r.Keys.Decrypt(&plain, bytes.NewReader(text)); err != nil {
			return err
		}
		text = plain.Bytes()
	}
	var p purge.Purge
	if p.UnmarshalJSON(text) != nil || p.ID() != o.ID {
		return purge.ErrDamaged
	}
	r.read[o.ID] = p
	return nil
}

// Find returns the purges in a location that apply to a backup of a series, if w restores it now.
// With an error, it returns those that it could find.
func (r *Reader) Find(ctx context.Context, in objstore.Store, series string, w lineage.Writer) (purge.List, error) {
	names, err := Briefly(ctx, func(ctx context.Context) ([]string, error) { return in.List(ctx, inventory.HiddenPrefix) })
	if err != nil {
		return nil, fmt.Errorf("%s cannot be listed: %w", in, err)
	}
	objects := Objects(names)
	if len(objects) == 0 {
		return nil, nil
	}
	records, recordsErr := Briefly(ctx, func(ctx context.Context) (lineage.Records, error) { // a series' own purges need no records
		return lineage.Read(ctx, in, names, nil)
	})
	objects = slices.DeleteFunc(objects, func(o Object) bool {
		restored := lineage.Record{Parent: series, Writer: w, Since: o.Requested()} // after the purge, whatever the clock says
		return !records.Inherits(restored, o.Series, o.Requested())
	})
	found, err := r.Read(ctx, in, objects, nil)
	return found, cmp.Or(err, recordsErr)
}
