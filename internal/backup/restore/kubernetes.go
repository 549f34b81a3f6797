package restore

import (
	"bytes"
	"context"
	"errors"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
)

var errFound = errors.New("found")

// IsKubernetes reports whether src has an object of kube-apiserver, under its default prefix or any other.
func IsKubernetes(ctx context.Context, src snapshot.Source) (bool, error) {
	err := src.Records(ctx, func(r *eventlog.Record) error {
		isObject := bytes.HasPrefix(r.Value, []byte("k8s\x00")) || bytes.HasPrefix(r.Value, []byte("k8s:enc:"))
		if isObject || bytes.HasPrefix(r.Key, []byte("/registry/")) {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}
