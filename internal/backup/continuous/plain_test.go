package continuous

import (
	"context"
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
