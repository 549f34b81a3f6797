package inspect

import (
	"errors"

	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/object"
)

// damaged reports whether a version of an object is known to be damaged, and not just encrypted or
// in an unknown format.
func damaged(o *source.Reader, e *objects.Entry) bool {
	decoded, err := o.DecodeUnmasked(e.Key, e.Value, e.Revision)
	switch {
	case errors.Is(err, object.ErrEncrypted), errors.Is(err, object.ErrUnsupported):
		return errors.Is(err, object.ErrDamagedCiphertext)
	case err != nil:
		return true
	}
	return decoded.CheckTypes() != nil || e.Resource.Kind != "" && (decoded.Kind() != e.Resource.Kind || decoded.Namespace() != e.Namespace) ||
		!objects.KeyNames(e.Key, decoded.Namespace(), decoded.Name())
}

// versionToRestore returns shown, unless it is the deletion of a damaged key: then the last version
// before the damage. It does not go back for a namespace or CRD, whose old contents would return too.
func versionToRestore(o *source.Reader, versions []*objects.Entry, shown int) int {
	if !versions[shown].Deleted || shown == 0 || hasContents(versions[shown].Resource) || !damaged(o, versions[shown-1]) {
		return shown
	}
	for i := shown - 2; i >= 0 && !versions[i].Deleted && versions[i].Created == versions[shown-1].Created; i-- {
		if !damaged(o, versions[i]) {
			return i
		}
	}
	return shown
}
