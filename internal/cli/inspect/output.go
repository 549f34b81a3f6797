package inspect

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// printer prints entries one at a time, as they arrive.
type printer interface {
	add(e *query.Entry) error
	end() error
}

// outputOptions says how entries are printed.
type outputOptions struct {
	w          io.Writer
	one        bool // one entry, not a list
	managed    bool // print managedFields, too
	namespaces bool // a table has a column for namespaces
}

// objectFormats has the values of --output.
var objectFormats = map[string]func(*outputOptions) printer{
	"":     func(o *outputOptions) printer { return newTablePrinter(o, false) },
	"wide": func(o *outputOptions) printer { return newTablePrinter(o, true) },
	"name": func(o *outputOptions) printer { return &namePrinter{bufio.NewWriter(o.w)} },
	"one":  func(o *outputOptions) printer { return &valuePrinter{o} },
	"yaml": func(o *outputOptions) printer {
		return &documentPrinter{outputOptions: o, listFormat: yamlFormat, out: bufio.NewWriter(o.w)}
	},
	"json": func(o *outputOptions) printer {
		return &documentPrinter{outputOptions: o, listFormat: jsonFormat, out: bufio.NewWriter(o.w)}
	},
}

// listFormat is the format of a document. A list may be larger than memory, so it is written
// item by item; begin and end surround the items.
type listFormat struct {
	text             func(object.Object) ([]byte, error)
	managedText      func(fields map[string]any) ([]byte, error)
	begin, end       string
	separator, empty string
}

var (
	yamlFormat = listFormat{
		text: object.Object.YAML, managedText: object.PrintYAML,
		begin: "apiVersion: v1\nitems:\n", end: "kind: List\nmetadata:\n  resourceVersion: \"\"\n",
		empty: "apiVersion: v1\nitems: []\n",
	}
	jsonFormat = listFormat{
		text: object.Object.JSON, managedText: object.PrintJSON,
		begin: "{\n    \"apiVersion\": \"v1\",\n    \"items\": [\n",
		end:   "\n    ],\n    \"kind\": \"List\",\n    \"metadata\": {\n        \"resourceVersion\": \"\"\n    }\n}\n",

		separator: ",\n", empty: "{\n    \"apiVersion\": \"v1\",\n    \"items\": [",
	}
)

// documentPrinter prints objects in YAML or JSON, as kubectl does.
type documentPrinter struct {
	*outputOptions
	listFormat
	out *bufio.Writer
	n   int

	lenient    bool  // a description will do in place of an unreadable object
	unreadable error // the single object was only described, which a script must not take for it
}

func (d *documentPrinter) add(e *query.Entry) error {
	if d.one && !d.lenient && e.Object.Fields == nil && e.Resource.Name != "" {
		d.unreadable = fmt.Errorf("%s cannot be printed as an object: %w", e.FullTitle(), e.Err)
	}
	o := object.Object{Fields: fieldsOf(e)}
	if !d.one {
		o = object.List([]object.Object{o})
	}
	text, err := d.text(o)
	if d.managed {
		text, err = d.managedText(o.Fields)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", escape(e.Key), err)
	}
	printed := string(text)
	if !d.one {
		printed = strings.TrimSuffix(strings.TrimPrefix(printed, d.begin), d.listFormat.end)
		if d.n == 0 {
			printed = d.begin + printed
		} else {
			printed = d.separator + printed
		}
	}
	d.n++
	_, err = d.out.WriteString(printed)
	return err
}

func (d *documentPrinter) end() error {
	end := d.listFormat.end
	switch {
	case d.one:
		end = ""
	case d.n == 0:
		end = d.empty + strings.TrimPrefix(end, "\n    ")
	}
	_, err := d.out.WriteString(end)
	return errors.Join(err, d.out.Flush(), d.unreadable)
}

// fieldsOf returns the fields of the object, or, for a key without an object, what is known
// about it.
func fieldsOf(e *query.Entry) map[string]any {
	if e.Object.Fields != nil {
		return e.Object.Fields
	}
	fields := map[string]any{"key": e.Key, "revision": e.Revision, "created": e.Created}
	if e.Lease != 0 {
		fields["lease"] = fmt.Sprintf("%x", e.Lease)
	}
	switch {
	case !errors.Is(e.Err, object.ErrNotObject):
		fields["problem"] = e.Err.Error()
	case utf8.Valid(e.Value):
		fields["value"] = string(e.Value)
	default:
		fields["base64"] = base64.StdEncoding.EncodeToString(e.Value)
	}
	return fields
}

// valuePrinter prints the named entry: an object as YAML, and any other value unchanged. On a
// terminal, control characters in the value are escaped.
type valuePrinter struct{ *outputOptions }

func (p *valuePrinter) add(e *query.Entry) error {
	if !errors.Is(e.Err, object.ErrNotObject) {
		d := &documentPrinter{outputOptions: p.outputOptions, listFormat: yamlFormat, out: bufio.NewWriter(p.w), lenient: true}
		return errors.Join(d.add(e), d.end())
	}
	value := e.Value
	if _, ok := p.w.(*cli.Terminal); ok {
		value = append(slices.Clip(value), '\n')
	}
	_, err := p.w.Write(value)
	return err
}

func (p *valuePrinter) end() error { return nil }

// namePrinter prints names like kubectl get -o name.
type namePrinter struct{ out *bufio.Writer }

func (n *namePrinter) add(e *query.Entry) error {
	_, err := fmt.Fprintln(n.out, escape(e.Title()))
	return err
}

func (n *namePrinter) end() error { return n.out.Flush() }

// tablePrinter prints a line for each entry.
type tablePrinter struct {
	*outputOptions
	out  *tabwriter.Writer
	wide bool
	n    int
}

func newTablePrinter(o *outputOptions, wide bool) *tablePrinter {
	return &tablePrinter{outputOptions: o, out: cli.NewTable(o.w), wide: wide}
}

func (t *tablePrinter) add(e *query.Entry) error {
	namespace, title, key := "", "", ""
	if t.namespaces {
		namespace, title = escape(e.Namespace)+"\t", "NAMESPACE\t"
	}
	if t.n++; t.n == 1 {
		title += "NAME\tCREATED\tREVISION\tSIZE"
		if t.wide {
			title += "\tKEY"
		}
		fmt.Fprintln(t.out, title)
	}
	if t.wide {
		key = "\t" + escape(e.Key)
	}
	_, err := fmt.Fprintf(t.out, "%s%s\t%s\t%d\t%s%s\n", namespace, escape(e.Title()), created(e), e.Revision, printable.Bytes(int64(len(e.Value))), key)
	return err
}

func (t *tablePrinter) end() error { return t.out.Flush() }

// created returns the creation time in the object's metadata, or why it is not known.
func created(e *query.Entry) string {
	at := nested.String(e.Object.Fields, "metadata", "creationTimestamp")
	switch {
	case errors.Is(e.Err, object.ErrEncrypted):
		return "encrypted"
	case errors.Is(e.Err, object.ErrUnsupported):
		return "unreadable"
	case e.Err != nil && !errors.Is(e.Err, object.ErrNotObject):
		return "damaged"
	case at == "":
		return "unknown"
	}
	return escape(at)
}

// escape makes stored text safe to print on a terminal.
var escape = printable.Line
