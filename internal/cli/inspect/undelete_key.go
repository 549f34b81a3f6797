package inspect

import (
	"errors"
	"path"
	"strings"

	"github.com/keelson-io/keelson/internal/nested"
)

// checkKey returns an error if creating an object would not restore its key.
func (u *undeleter) checkKey(e *entry) error {
	if name := e.object.Name(); e.resource.Name != "" && name != "" && !strings.HasSuffix(e.key, "/"+path.Join(e.object.Namespace(), name)) {
		return errors.New("its key holds an object with another name or namespace")
	}
	namespaced := e.resource.Kind != "" && e.resource.Namespaced || nested.String(u.definitions[u.definitionKey(e.resource)].Fields, "spec", "scope") == "Namespaced"
	if namespaced && e.namespace != "" && e.object.Namespace() == "" { // kubectl would create it in the namespace of its context
		return errNoNamespace
	}
	return nil
}
