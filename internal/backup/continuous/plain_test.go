package continuous

import (
	"context"
	"errors"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestUnsureCheckForEncryptionIsRepeated(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	var refusal error
	opt, sure := s.Options, false
	opt.Bucket, opt.RefusePlain = m, func(context.Context) (bool, error) { return sure, refusal }
	s.restart(opt)
	s.put("a", "")
	testaid.Must(t, s.flush())

	refusal = ErrEncrypted
	objects := len(m.objects)
	s.put("b", "")
	expectError(t, s.flush(), "NOT backed up")
	if _ = s.keeper.round(t.Context()); len(m.objects) != objects {
		t.Errorf("uploaded %v", m.names(""))
	}

	sure, refusal = true, nil
	testaid.Must(t, s.flush())
	refusal = errInjected // no longer asked for
	s.put("c", "")
	s.sync()
}

// Another server can begin to encrypt at any time.
func TestPeersAreCheckedForEachUpload(t *testing.T) {
	m := newMemBucket()
	s := newServer(t, m, "a")
	var refusal error
	opt := s.Options
	opt.Bucket = m
	opt.RefusePlain = func(context.Context) (bool, error) { return true, nil }
	opt.CheckPeers = func(context.Context) error { return refusal }
	s.restart(opt)
	s.put("a", "")
	testaid.Must(t, s.flush())

	refusal = ErrEncrypted
	objects := len(m.objects)
	s.put("b", "")
	if err := s.flush(); !errors.Is(err, ErrEncrypted) || len(m.objects) != objects {
		t.Errorf("%v, and the objects are %v", err, m.names(""))
	}
}
