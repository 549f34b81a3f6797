package inspect

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v2"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
)

// kindObject is a finding about an object of Kubernetes.
const kindObject check.Kind = "object"

// objectAdvice never says to delete: only kube-apiserver knows what it can read.
const objectAdvice = "list the resource with kubectl get: if that works, leave the key alone; if it fails, see docs/objects.md#a-damaged-object"

// checkObjects reads all objects at a place, and finds those that kube-apiserver probably
// cannot read: a single one makes every list of its resource fail.
func checkObjects(ctx context.Context, all *objectReader) (*check.Report, error) {
	c := check.New("objects", nil)
	c.Advice = func(check.Kind) string { return objectAdvice }
	c.Revision, c.Compacted = all.Revisions()
	var encrypted, renamed int
	var example string
	foreign := make(map[string]int)
	err := all.Live(ctx, past.In(past.Prefix(all.prefix)), 0, func(v *past.Version) error {
		e := all.decodeEntry(v)
		if e.resource.Name == "" {
			return nil // not an object, such as an address range, or stored by another program
		}
		c.Records++
		c.Keys++
		switch {
		case errors.Is(e.err, object.ErrEncrypted):
			encrypted++
		case errors.Is(e.err, object.ErrNotObject) && foreignFormat(v.Value) != "":
			foreign[foreignFormat(v.Value)]++
		case e.err != nil:
			c.Found(kindObject, escape(e.key), "it cannot be decoded: %s", escape(e.err.Error()))
		case e.object.Name() != e.name || e.object.Namespace() != e.namespace:
			renamed, example = renamed+1, e.key
		}
		return nil
	})
	if encrypted > 0 {
		c.Note("%d objects are encrypted and were not checked; use --encryption-provider-config", encrypted)
	}
	for _, format := range slices.Sorted(maps.Keys(foreign)) {
		c.Note("%d objects are %s and were not checked; kube-apiserver reads this format, keelson does not", foreign[format], format)
	}
	if renamed > 0 {
		c.Note("%d objects have a name that differs from their key, such as %s; this is normal for other key layouts, such as kcp's", renamed, escape(example))
	}
	return &c.Report, err
}

// foreignFormat names the format of a value that kube-apiserver can store but keelson cannot
// decode; empty for any other value.
func foreignFormat(value []byte) string {
	var typed struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
	}
	switch {
	case bytes.HasPrefix(value, []byte("\x00k8s")):
		return "compressed"
	case bytes.HasPrefix(value, []byte("\xd9\xd9\xf7")): // the tag of self-described CBOR
		return "stored as CBOR"
	case yaml.Unmarshal(value, &typed) == nil && typed.APIVersion != "" && typed.Kind != "":
		return "stored as YAML"
	}
	return ""
}

// ObjectCheck is the part of keelson check that --objects selects.
type ObjectCheck struct{ flags *objectFlags }

// AddObjectCheck adds the flags that say where to read objects.
func AddObjectCheck(cmd *cobra.Command) ObjectCheck { return ObjectCheck{addSourceFlags(cmd)} }

// HasSource reports whether --from was given.
func (c ObjectCheck) HasSource() bool { return len(c.flags.from) > 0 }

// Run checks the data that the server's flags select, or else the source that get would
// read, and passes the result to report.
func (c ObjectCheck) Run(cmd *cobra.Command, environ []string, data *cli.DataFlags, report func(cli.Location, *check.Report) error) error {
	return readOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		all, err := c.open(ctx, cmd, environ, data)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		r, err := checkObjects(ctx, all)
		if err != nil {
			return err
		}
		return report(all.location, r)
	})(cmd, nil)
}

func (c ObjectCheck) open(ctx context.Context, cmd *cobra.Command, environ []string, data *cli.DataFlags) (*objectReader, error) {
	if !data.Changed() {
		return c.flags.open(ctx, cmd, environ, false)
	}
	at, err := data.Location(cmd, environ)
	if err != nil {
		return nil, err
	}
	return c.flags.openLocation(ctx, cmd, at, false)
}
