package takeover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// Parse reads the value of kine's --endpoint. It opens nothing, and its errors never repeat
// the text, which may contain a password.
//
// Newer releases of kine percent-decode the text, and keelson cannot know which one has run. So it uses the reading that leads
// to data, and otherwise the literal one.
func Parse(text string, opt Options) (Endpoint, error) {
	literal, err := parse(text, opt)
	if endpoint.DecodeKine(text) == text {
		return literal, err
	}
	decoded, decodedErr := parse(endpoint.DecodeKine(text), opt)
	switch {
	case decodedErr != nil:
		return literal, err
	case err != nil:
		return decoded, decodedErr
	}
	switch literal := literal.(type) {
	case shared:
		return shared{eitherServer{literal.server, decoded.(shared).server}}, nil
	case *file:
		if decoded, ok := decoded.(*file); ok {
			return eitherFile(literal, decoded)
		}
	}
	return literal, nil
}

// trace is what a path has of a datastore. The more, the higher.
type trace int

const (
	noTrace trace = iota
	directory
	kineFile
	keelsonData
)

func (f *file) trace() trace {
	switch {
	case exists(f.dir()):
		return keelsonData
	case exists(f.path):
		return kineFile
	case exists(filepath.Dir(f.path)):
		return directory
	}
	return noTrace
}

func eitherFile(literal, decoded *file) (Endpoint, error) {
	switch a, b := literal.trace(), decoded.trace(); {
	case a < b:
		return decoded, nil
	case a == kineFile && b == kineFile && literal.path != decoded.path:
		return nil, fmt.Errorf("kine 0.17 and 0.18 read this path differently, and both %q and %q exist: move the unused one away",
			literal.path, decoded.path)
	}
	return literal, nil
}

// eitherServer is the first of two readings that can open its database, or else the first that may create one.
type eitherServer [2]server

func (readings eitherServer) connect(ctx context.Context, create bool) (*connection, error) {
	var errs [2]error
	for i, s := range readings {
		c, err := s.connect(ctx, false)
		if err == nil {
			return c, nil
		}
		errs[i] = err
	}
	for i, s := range readings {
		if _, missing := errors.AsType[noDatabaseError](errs[i]); missing {
			return s.connect(ctx, create)
		}
	}
	return nil, endpoint.BothFailed(errs[0], errs[1])
}
