package inspect

import (
	"errors"

	"github.com/keelson-io/keelson/pkg/object"
)

// damaged reports whether a version of an object is known to be damaged, and not just encrypted or
// in an unknown format.
func (o *objectReader) damaged(e *entry) bool {
	decoded, err := o.decodeUnmasked(e.key, e.Value, e.Revision)
	switch {
	case errors.Is(err, object.ErrEncrypted), errors.Is(err, object.ErrUnsupported):
		return errors.Is(err, object.ErrDamagedCiphertext)
	case err != nil:
		return true
	}
	return decoded.CheckTypes() != nil || e.resource.Kind != "" && (decoded.Kind() != e.resource.Kind || decoded.Namespace() != e.namespace) ||
		!keyNames(e.key, decoded.Namespace(), decoded.Name())
}

// versionToRestore returns shown, unless it is the deletion of a damaged key: then the last version
// before the damage. It does not go back for a namespace or CRD, whose old contents would return too.
func (o *objectReader) versionToRestore(versions []*entry, shown int) int {
	if !versions[shown].Deleted || shown == 0 || hasContents(versions[shown].resource) || !o.damaged(versions[shown-1]) {
		return shown
	}
	for i := shown - 2; i >= 0 && !versions[i].Deleted && versions[i].Created == versions[shown-1].Created; i-- {
		if !o.damaged(versions[i]) {
			return i
		}
	}
	return shown
}
