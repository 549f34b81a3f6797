package witnessbucket

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// The record cannot tell a leader that runs from one that has died, because neither writes to it. So a command that is about
// to recover the cluster leaves a random question beside the record, which a leader answers. No vote depends on either.
const (
	questionName = "keelson-question"

	// AnswerInterval is how often a leader calls Answer.
	AnswerInterval = 8 * time.Second

	askPatience = 15 * time.Second
)

func answerName(question []byte) string {
	return fmt.Sprintf("keelson-answer-%.8x", sha256.Sum256(question))
}

// Ask returns the name of a running leader that uses the witness in store, or "". An error means that it cannot tell.
func Ask(ctx context.Context, store objstore.Store) (leader string, _ error) {
	question := []byte(rand.Text())
	if err := store.Put(ctx, questionName, question); err != nil {
		return "", err
	}
	defer func() { // leftovers do no harm
		_ = store.Delete(ctx, questionName)
		_ = store.Delete(ctx, answerName(question))
	}()
	for began := time.Now(); jobs.Sleep(ctx, time.Second/2); {
		answer, err := store.Get(ctx, answerName(question))
		switch {
		case err == nil:
			return string(answer), nil
		case time.Since(began) < askPatience:
		case errors.Is(err, fs.ErrNotExist):
			return "", nil
		default:
			return "", err
		}
	}
	return "", ctx.Err()
}

// Answer tells a command that waits in Ask the name of the leader.
func (b *Bucket) Answer(ctx context.Context, leader string) error {
	_, err := b.run(ctx, func() ([]byte, error) {
		question, err := b.objects.Get(ctx, questionName)
		if last := b.answered.Load(); err != nil || last != nil && *last == string(question) {
			return nil, err
		}
		if err := b.objects.Create(ctx, answerName(question), []byte(leader)); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		b.answered.Store(new(string(question)))
		return nil, nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
