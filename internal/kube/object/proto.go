package object

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

// magic is before protobuf in the store.
var magic = []byte("k8s\x00")

func isProtobuf(value []byte) bool { return bytes.HasPrefix(value, magic) }

// maxDepth is how deep messages may be in others. Those of Kubernetes 1.36 are
// in at most 13.
const maxDepth = 50

var (
	errTooMany = errors.New("too many fields for its size")
	errDepth   = errors.New("too many levels")
)

// decodeProtobuf reads a runtime.Unknown: the object's apiVersion and kind, and
// its other fields.
func decodeProtobuf(value []byte, short bool) (Object, error) {
	var apiVersion, kind string
	var raw []byte
	err := eachField(value[len(magic):], func(w wire) error {
		if w.number <= 4 && w.typ != protowire.BytesType { // 3 and 4 are the content's encoding and type
			return w.wrongType()
		}
		switch w.number {
		case 1:
			return eachField(w.bytes, func(w wire) error {
				switch {
				case w.number <= 2 && w.typ != protowire.BytesType:
					return w.wrongType()
				case w.number == 1:
					apiVersion = string(w.bytes)
				case w.number == 2:
					kind = string(w.bytes)
				}
				return nil
			})
		case 2:
			raw = w.bytes
		}
		return nil
	})
	if err != nil {
		return Object{}, fmt.Errorf("protobuf: %w", err)
	}
	if apiVersion == "" || kind == "" {
		return Object{}, ErrNotObject
	}
	// An empty message is two bytes and becomes a map of hundreds. Real objects
	// have one for eight bytes at the most, unless they are small.
	d := decoder{messages: table().Messages, maps: 10_000 + len(raw)/8, short: short}
	fields := make(map[string]any, 8)
	if message, known := table().Kinds[apiVersion+" "+kind]; known {
		_, err = d.message(message, raw, fields)
	} else {
		err = d.unknownKind(raw, fields)
	}
	if err != nil {
		return Object{}, fmt.Errorf("%s %s: %s: %w", apiVersion, kind, strings.Join(d.path, "."), err)
	}
	fields["apiVersion"], fields["kind"] = cmp.Or(table().Printed[apiVersion+" "+kind], apiVersion), kind
	return Object{Fields: fields, Unknown: d.unknown, storedAs: apiVersion}, nil
}

// wire is a field as protobuf has it.
type wire struct {
	number protowire.Number
	typ    protowire.Type
	varint uint64 // also what a fixed one has
	bytes  []byte // part of the value
}

func (w wire) wrongType() error {
	return fmt.Errorf("field %d has the wrong wire type %d", w.number, w.typ)
}

func eachField(data []byte, do func(wire) error) error { return eachFieldAs(data, nil, do) }

// eachFieldAs reads the fields from 1 on as these types, whatever their tags say.
func eachFieldAs(data []byte, types []protowire.Type, do func(wire) error) error {
	for len(data) > 0 {
		number, typ, n := protowire.ConsumeTag(data)
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		if int(number) <= len(types) {
			typ = types[number-1]
		}
		w := wire{number: number, typ: typ}
		switch typ {
		case protowire.VarintType:
			w.varint, n = protowire.ConsumeVarint(data)
		case protowire.BytesType:
			w.bytes, n = protowire.ConsumeBytes(data)
		case protowire.Fixed32Type:
			var fixed uint32
			fixed, n = protowire.ConsumeFixed32(data)
			w.varint = uint64(fixed)
		case protowire.Fixed64Type:
			w.varint, n = protowire.ConsumeFixed64(data)
		case protowire.StartGroupType: // kube-apiserver skips it in an unknown field
			n = protowire.ConsumeFieldValue(number, typ, data)
		default:
			return fmt.Errorf("field %d has the type %d", number, typ)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		data = data[n:]
		if err := do(w); err != nil {
			return err
		}
	}
	return nil
}

type decoder struct {
	messages []schema.Message
	maps     int // how many more there may be
	path     []string
	unknown  []string
	short    bool // without managedFields
}

// message adds the fields of a message to a map. It is zero if Go's value of it
// would be.
func (d *decoder) message(at int, data []byte, into map[string]any) (zero bool, err error) {
	if len(d.path) > maxDepth {
		return false, errDepth
	}
	fields := d.messages[at]
	zero = true
	there := make([]bool, len(fields))
	next := 0 // fields are nearly always in order
	err = eachField(data, func(w wire) error {
		i := next
		for range fields {
			if i == len(fields) {
				i = 0
			}
			if fields[i].Number == int32(w.number) {
				break
			}
			i++
		}
		if i == len(fields) || fields[i].Number != int32(w.number) {
			zero = false
			return d.unknownField(w, into)
		}
		next, there[i] = i, true
		f := &fields[i]
		if d.short && f.Name == managedFields {
			return nil
		}
		d.path = append(d.path, f.Name)
		valueZero, err := d.field(f, w, into)
		if err != nil {
			return err
		}
		if f.Removed && valueZero {
			delete(into, f.Name)
		} else if f.Removed && f.Name != "" {
			d.noteUnknown(d.path)
		}
		zero = zero && valueZero
		d.path = d.path[:len(d.path)-1]
		return nil
	})
	if err != nil {
		return false, err
	}
	for i := range fields {
		if !there[i] && !fields[i].Added && !fields[i].Removed {
			if err := d.absent(&fields[i], into); err != nil {
				return false, err
			}
		}
	}
	return zero, nil
}

// field adds a field that is there to the object around it.
func (d *decoder) field(f *schema.Field, w wire, into map[string]any) (zero bool, err error) {
	if (f.Shape == schema.Map || f.Name == "") && w.typ != protowire.BytesType {
		return false, w.wrongType()
	}
	switch f.Shape {
	case schema.List:
		list, _ := into[f.Name].([]any)
		if w.typ == protowire.BytesType && (f.Type == schema.Int || f.Type == schema.Bool) { // packed
			for rest := w.bytes; len(rest) > 0; {
				number, n := protowire.ConsumeVarint(rest)
				if n < 0 {
					return false, protowire.ParseError(n)
				}
				rest = rest[n:]
				value, _, err := d.value(f, wire{typ: protowire.VarintType, varint: number})
				if err != nil {
					return false, err
				}
				list = append(list, value)
			}
			into[f.Name] = list
			return false, nil
		}
		value, _, err := d.value(f, w)
		into[f.Name] = append(list, value)
		return false, err
	case schema.Map:
		return false, d.entry(f, w, into)
	case schema.Pointer:
		into[f.Name], _, err = d.value(f, w)
		return false, err
	}
	if f.Name == "" {
		return d.message(f.Message, w.bytes, into)
	}
	value, zero, err := d.value(f, w)
	if omitted(f, value, zero) {
		delete(into, f.Name)
	} else {
		into[f.Name] = value
	}
	return zero, err
}

// entry adds an entry of a map.
func (d *decoder) entry(f *schema.Field, w wire, into map[string]any) error {
	entries, ok := into[f.Name].(map[string]any)
	if !ok {
		entries = make(map[string]any)
		into[f.Name] = entries
	}
	var key string
	value := wire{typ: protowire.BytesType, bytes: []byte{}}
	if f.Type == schema.Int || f.Type == schema.Bool {
		value.typ = protowire.VarintType
	}
	// kube-apiserver ignores the wire types of the key and the value.
	err := eachFieldAs(w.bytes, []protowire.Type{protowire.BytesType, value.typ}, func(w wire) error {
		switch w.number {
		case 1:
			key = string(w.bytes)
		case 2:
			value = w
		}
		return nil
	})
	if err != nil {
		return err
	}
	entries[key], _, err = d.value(f, value)
	return err
}

// absent adds what JSON has for a field that protobuf does not have.
func (d *decoder) absent(f *schema.Field, into map[string]any) error {
	switch {
	case f.Name == "":
		_, err := d.message(f.Message, nil, into)
		return err
	case f.Shape != schema.Value, f.Type == schema.Bytes:
		if !f.OmitEmpty && !f.OmitZero {
			into[f.Name] = nil
		}
		return nil
	}
	w := wire{typ: protowire.BytesType}
	if f.Type == schema.Int || f.Type == schema.Bool {
		w.typ = protowire.VarintType
	}
	value, zero, err := d.value(f, w)
	if !omitted(f, value, zero) {
		into[f.Name] = value
	}
	return err
}

func omitted(f *schema.Field, value any, zero bool) bool {
	if f.OmitZero && zero {
		return true
	}
	if !f.OmitEmpty {
		return false
	}
	switch f.Type { // never a struct
	case schema.String, schema.Bytes:
		return value == ""
	case schema.Int:
		return value == int64(0)
	case schema.Bool:
		return value == false
	}
	return false
}

// value returns a single value in the form that JSON has, and whether Go's
// value would be zero.
func (d *decoder) value(f *schema.Field, w wire) (value any, zero bool, err error) {
	want := protowire.BytesType
	if f.Type == schema.Int || f.Type == schema.Bool {
		want = protowire.VarintType
	}
	if w.typ != want {
		return nil, false, fmt.Errorf("type %d of protobuf where %d is to be", w.typ, want)
	}
	switch f.Type {
	case schema.Int:
		return int64(w.varint), w.varint == 0, nil
	case schema.Bool:
		return w.varint != 0, w.varint == 0, nil
	case schema.String:
		return string(w.bytes), len(w.bytes) == 0, nil
	case schema.Bytes:
		return base64.StdEncoding.EncodeToString(w.bytes), false, nil
	case schema.Struct:
		if d.maps--; d.maps < 0 {
			return nil, false, errTooMany
		}
		fields := make(map[string]any)
		zero, err = d.message(f.Message, w.bytes, fields)
		return fields, zero, err
	}
	return ownForm(f.Type, w.bytes)
}

// ownWireTypes has the wire types of the messages that ownForm reads, from field 1 on.
var ownWireTypes = map[schema.Type][]protowire.Type{
	schema.Strings:     {protowire.BytesType},
	schema.JSON:        {protowire.BytesType},
	schema.Quantity:    {protowire.BytesType},
	schema.Duration:    {protowire.VarintType},
	schema.Time:        {protowire.VarintType, protowire.VarintType},
	schema.MicroTime:   {protowire.VarintType, protowire.VarintType},
	schema.IntOrString: {protowire.VarintType, protowire.VarintType, protowire.BytesType},
}

// ownForm returns the values whose Go types have a MarshalJSON.
func ownForm(typ schema.Type, data []byte) (value any, zero bool, err error) {
	var numbers [3]int64 // by the fields' numbers
	var last []byte
	var list []any
	types := ownWireTypes[typ]
	err = eachField(data, func(w wire) error {
		switch {
		case int(w.number) > len(types): // an unknown field
		case w.typ != types[w.number-1]:
			return w.wrongType()
		case w.typ == protowire.BytesType:
			last = w.bytes
			if typ == schema.Strings {
				list = append(list, string(w.bytes))
			}
		default:
			numbers[w.number] = int64(w.varint)
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	switch typ {
	case schema.Strings:
		if list == nil {
			list = []any{}
		}
		return list, false, nil
	case schema.JSON:
		if len(last) == 0 {
			return nil, true, nil
		}
		value, err = parseJSON(last)
		return value, false, err
	case schema.Time, schema.MicroTime:
		at, layout := time.Unix(numbers[1], 0).UTC(), time.RFC3339
		if typ == schema.MicroTime {
			at, layout = at.Add(time.Duration(numbers[2])), "2006-01-02T15:04:05.000000Z07:00"
		}
		if len(data) == 0 || at.IsZero() {
			return nil, true, nil
		}
		return at.Format(layout), false, nil
	case schema.Duration:
		return time.Duration(numbers[1]).String(), numbers[1] == 0, nil
	case schema.Quantity:
		if last == nil {
			return "0", true, nil
		}
		if len(last) == 0 || len(bytes.TrimSpace(last)) < len(last) { // only JSON may have padding
			return nil, false, errors.New("an empty or padded quantity")
		}
		return quantity(string(last)), false, nil
	case schema.IntOrString: // whether it is a string, the number, the string
		if numbers[1] != 0 && numbers[1] != 1 {
			return nil, false, errors.New("neither a number nor a string")
		}
		if numbers[1] == 1 {
			return string(last), false, nil
		}
		return numbers[2], numbers[2] == 0 && len(last) == 0, nil
	}
	return nil, false, fmt.Errorf("the table has the type %q", typ)
}

// quantity returns a stored quantity as kube-apiserver does: "0.9765625Ki" is
// stored as "1000", which it reads as a decimal one and then calls "1k".
func quantity(s string) string {
	digits := strings.TrimPrefix(s, "-")
	if digits == "" || strings.Trim(digits, "0123456789") != "" || strings.Trim(digits, "0") == "" {
		return s
	}
	suffix := ""
	for _, next := range []string{"k", "M", "G", "T", "P", "E"} {
		short, ok := strings.CutSuffix(s, "000")
		if !ok {
			break
		}
		s, suffix = short, next
	}
	return s + suffix
}

// unknownKind reads an object of which only the metadata is known.
func (d *decoder) unknownKind(data []byte, into map[string]any) error {
	return eachField(data, func(w wire) error {
		if w.number != 1 || w.typ != protowire.BytesType {
			return d.unknownField(w, into)
		}
		metadata := make(map[string]any)
		into["metadata"] = metadata
		_, err := d.message(0, w.bytes, metadata) // the table has it first
		return err
	})
}

// unknownField notes and adds a field that the table does not have.
func (d *decoder) unknownField(w wire, into map[string]any) error {
	d.noteUnknown(append(slices.Clip(d.path), strconv.Itoa(int(w.number))))
	return d.numbered(w, into, 0)
}

func (d *decoder) noteUnknown(names []string) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" }) // of inlined ones
	if path := strings.Join(names, "."); len(d.unknown) < 100 && !slices.Contains(d.unknown, path) {
		d.unknown = append(d.unknown, path)
	}
}

// numbered adds a field of unknown name and type under its number.
func (d *decoder) numbered(w wire, into map[string]any, depth int) error {
	value, err := d.guess(w, depth)
	if err != nil {
		return err
	}
	name := strconv.Itoa(int(w.number))
	switch before := into[name].(type) {
	case nil:
		into[name] = value
	case []any:
		into[name] = append(before, value)
	default:
		into[name] = []any{before, value}
	}
	return nil
}

// guess returns a number, a text, a message, or else the bytes in base64.
func (d *decoder) guess(w wire, depth int) (any, error) {
	if w.typ != protowire.BytesType {
		return int64(w.varint), nil
	}
	if d.maps--; d.maps < 0 {
		return nil, errTooMany
	}
	// In nearly every message there is a control character, as a tag or a length.
	if utf8.Valid(w.bytes) && !bytes.ContainsFunc(w.bytes, unicode.IsControl) {
		return string(w.bytes), nil
	}
	if depth < maxDepth && eachField(w.bytes, func(wire) error { return nil }) == nil {
		message := make(map[string]any)
		err := eachField(w.bytes, func(w wire) error { return d.numbered(w, message, depth+1) })
		return message, err
	}
	if utf8.Valid(w.bytes) {
		return string(w.bytes), nil
	}
	return base64.StdEncoding.EncodeToString(w.bytes), nil
}
