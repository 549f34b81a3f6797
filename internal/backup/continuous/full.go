package continuous

import (
	"context"
	"errors"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
)

// copyAll makes a full copy. The manifest is written last, and makes it count.
func (k *keeper) copyAll(ctx context.Context, p *progress) error {
	parts, err := newSpool(k.Aside, k.Store.Size().InUse/4)
	if err != nil {
		return err
	}
	defer parts.file.Close()
	c := fullCopy{timeline: p.timeline, writer: p.writer}
	state, hash, err := k.export(ctx, &c, parts)
	if err != nil {
		return err
	}
	k.unfinished, k.stamps[c] = c, wallclock.Mark(time.Unix(c.time, 0))
	var stored int64
	put := func(h header, data []byte) error {
		h.ID, h.Time = p.id, c.time
		data, err := seal(h, data, k.Keys)
		if err != nil {
			return err
		}
		stored += int64(len(data))
		return createVerified(ctx, k.Bucket, h.Name, data)
	}
	for i := range c.parts {
		data, err := parts.get(int(i))
		if err == nil {
			err = put(header{Name: c.part(i)}, data)
		}
		if err != nil {
			return err
		}
	}
	if err := k.awaitChain(ctx, p, eventlog.Position(c.position)); err != nil {
		return err
	}
	if err := put(header{Name: c.name(), Revision: c.revision, Hash: hash, Bytes: stored}, segment.Seal(state)); err != nil {
		return err
	}
	k.unfinished = fullCopy{}
	k.Log.WithFields(logrus.Fields{"timeline": c.timeline, "revision": c.revision, "bytes": parts.size}).Info("the continuous backup has a new full copy")
	return nil
}

// checkCopy returns the manifest of a full copy, and the damage that shows without reading the parts.
func (b *Backup) checkCopy(ctx context.Context, c fullCopy) (manifest frame, size int64, err error) {
	for i := range c.parts {
		if b.sizes[c.part(i)] == 0 {
			return manifest, 0, damaged(c.part(i), "it is missing or empty")
		}
		size += b.sizes[c.part(i)]
	}
	if manifest, err = b.named(ctx, c.name()); err == nil && size < manifest.Bytes {
		err = damaged(c.name(), "one of its parts is truncated")
	}
	return manifest, size, err
}

// export writes the live keys to a local file, since an open export delays compaction and the
// bucket may be slow. It completes c from the exported state.
func (k *keeper) export(ctx context.Context, c *fullCopy, parts *spool) (state []byte, hash uint32, err error) {
	src, position, err := k.Store.ExportLive(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	c.position, c.revision, c.time = int64(position), src.State().Revision, max(k.Now().Unix(), 0)
	var payload []byte
	var encoder segment.Encoder
	hash, err = digest(ctx, src, func(r *eventlog.Record) (err error) {
		if payload = segment.Append(payload, r); len(payload) >= 2*frameBytes {
			err = parts.add(encoder.Seal(payload))
			payload = payload[:0]
		}
		return err
	})
	if err == nil && len(payload) > 0 {
		err = parts.add(encoder.Seal(payload))
	}
	c.parts = int64(len(parts.ends))
	return encodeState(src.State()), hash, err
}

// awaitChain waits until the timeline has reached a position, or has ended. A full copy that is
// ahead of its chain could otherwise be continued by data that was rolled back in between.
func (k *keeper) awaitChain(ctx context.Context, p *progress, position eventlog.Position) error {
	k.wanted.Store(int64(position))
	signal(k.Tap.wake)
	for {
		switch now := k.progress.Load(); {
		case now.claim != p.claim:
			return errSuperseded
		case now.timeline != p.timeline || now.shipped >= position:
			return errors.Join(checkClaim(ctx, k.Bucket, p.writer, p.claim), checkFence(ctx, k.Bucket, p.writer))
		default:
			select {
			case <-now.next:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}
