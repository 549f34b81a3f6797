package cmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v2"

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
func checkObjects(ctx context.Context, all *objects) (*check.Report, error) {
	c := check.New("objects", nil)
	c.Advice = func(check.Kind) string { return objectAdvice }
	c.Revision, c.Compacted = all.Revisions()
	var encrypted, renamed int
	var example string
	foreign := make(map[string]int)
	err := all.Live(ctx, past.In(past.Prefix(all.prefix)), 0, func(v *past.Version) error {
		e := all.entryOf(v)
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

// runObjects runs check with --objects. It reads the data at the place in the server's
// flags, or else where get reads it.
func runObjects(ctx context.Context, cmd *cobra.Command, environ []string, data *dataFlags, flags *objectFlags, write func(io.Writer, place, *check.Report) error) (err error) {
	var all *objects
	if data.typed() {
		at, placeErr := data.place(cmd, environ)
		if placeErr != nil {
			return placeErr
		}
		all, err = flags.openPlace(ctx, cmd, at, false)
	} else {
		all, err = flags.open(ctx, cmd, environ, false)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, all.Close()) }()
	r, err := checkObjects(ctx, all)
	if err != nil {
		return err
	}
	if err := write(cmd.OutOrStdout(), all.at, r); err != nil {
		return err
	}
	if !r.Clean() {
		return &loggedError{errFindings}
	}
	return nil
}

// summary returns the last line that check prints.
func summary(at place, r *check.Report) string {
	verdict := "all is well"
	if n := r.Count(); n == 1 {
		verdict = "1 thing is wrong"
	} else if n > 1 {
		verdict = fmt.Sprintf("%d things are wrong", n)
	}
	if r.Driver == "objects" {
		if r.Clean() && len(r.Notes) > 0 {
			verdict = "no damage found, but see the notes"
		}
		return fmt.Sprintf("%s: %d objects, revision %d: %s\n", at, r.Keys, r.Revision, verdict)
	}
	return fmt.Sprintf("%s (%s): %d records, %d keys, %d leases, revision %d, compacted %d: %s\n",
		at, r.Driver, r.Records, r.Keys, r.Leases, r.Revision, r.Compacted, verdict)
}
