package continuous

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// AskWriter reports whether a running server ships to the backup, and returns its claim. It asks as a server does before a
// takeover, so an idle writer answers too. An error means that it cannot tell.
func AskWriter(ctx context.Context, bucket objstore.Bucket) (_ Claim, running bool, _ error) {
	before := &Backup{bucket: bucket}
	if err := before.list(ctx); err != nil || before.writer == 0 {
		return Claim{}, false, err
	}
	holder, err := before.holder(ctx, "")
	if err != nil {
		return Claim{}, false, err
	}
	patience := holder.answersWithin(Patience(bucket))
	var unasked error                                                               // a reader can still see uploads
	if holder.Name == "" || holder.Name == fmt.Sprintf(writerName, before.writer) { // else a question is open
		unasked = addQuestion(ctx, bucket, before.writer+1)
	}
	for last, began := before.writer, time.Now(); time.Since(began) < patience && jobs.Sleep(ctx, time.Second/2); {
		if errors.Is(checkFence(ctx, bucket, last), errSuperseded) { // the listing below reports an error
			if claim, err := before.named(ctx, fmt.Sprintf(writerName, last+1)); err == nil && !claim.Asks {
				break
			}
			last++
		}
	}
	after := &Backup{bucket: bucket}
	if err := cmp.Or(ctx.Err(), after.list(ctx)); err != nil {
		return Claim{}, false, err
	}
	now, err := after.holder(ctx, "")
	if now.ID != "" && now.ID != holder.ID || after.hasUploadsAfter(before) {
		return Claim{Series: now.series(), Server: now.Server, home: now.Home}, true, nil
	}
	return Claim{}, false, cmp.Or(err, unasked)
}

// addQuestion stores a claim that only asks, unless its number is taken.
func addQuestion(ctx context.Context, bucket objstore.Bucket, number int64) error {
	h := header{ID: rand.Text(), Name: fmt.Sprintf(writerName, number), Time: time.Now().Unix(), Asks: true}
	store := bucket.Create
	if dir, local := bucket.(objstore.Directory); local {
		store = dir.CreateReadable
	}
	if err := store(ctx, h.Name, frame{header: h}.encode()); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

func (b *Backup) hasUploadsAfter(earlier *Backup) bool {
	for name := range b.sizes {
		if !earlier.has(name) && scan(name, logName, new(int64), new(int64)) {
			return true
		}
	}
	return false
}
