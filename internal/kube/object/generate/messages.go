package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/types"
	"log"
	"maps"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/object/internal/schema"
)

const (
	apiModule       = "k8s.io/api"
	machineryModule = "k8s.io/apimachinery"
	metaPackage     = machineryModule + "/pkg/apis/meta/v1"
)

var objectMeta = typeName{metaPackage, "ObjectMeta"}

// ownForms are the types that have a MarshalJSON.
var ownForms = map[typeName]schema.Type{
	{metaPackage, "Time"}:                                 schema.Time,
	{metaPackage, "MicroTime"}:                            schema.MicroTime,
	{metaPackage, "Duration"}:                             schema.Duration,
	{metaPackage, "FieldsV1"}:                             schema.JSON,
	{machineryModule + "/pkg/api/resource", "Quantity"}:   schema.Quantity,
	{machineryModule + "/pkg/util/intstr", "IntOrString"}: schema.IntOrString,
	{machineryModule + "/pkg/runtime", "RawExtension"}:    schema.JSON,
}

var basicTypes = map[string]schema.Type{
	"string": schema.String, "bool": schema.Bool, "int": schema.Int, "int32": schema.Int, "int64": schema.Int,
	"[]byte": schema.Bytes, "[]string": schema.Strings,
}

// builder merges the messages of all releases. The first definition of a field number wins.
type builder struct {
	messages []schema.Message
	known    map[typeName]int

	// The release that is being added.
	source
	minor   int
	visited map[typeName]bool
}

// addRelease adds the messages of a release, and returns its kinds.
func (b *builder) addRelease(r release) (kinds map[string]int, err error) {
	b.source = source{modules: make(map[string]string), packages: make(map[string]*goPackage)}
	b.minor, b.visited = r.minor, make(map[typeName]bool)
	for _, module := range []string{apiModule, machineryModule} {
		if b.modules[module], err = download(module, r.api); err != nil {
			return nil, err
		}
	}
	if _, err := b.message(objectMeta); err != nil { // message 0, for objects of unknown kinds
		return nil, err
	}
	dirs, err := filepath.Glob(filepath.Join(b.modules[apiModule], "*", "v*", "register.go"))
	if err != nil {
		return nil, err
	}
	kinds = make(map[string]int)
	for _, file := range dirs {
		pkg := apiModule + filepath.Dir(strings.TrimPrefix(file, b.modules[apiModule]))
		p, err := b.load(pkg)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(p.types)) {
			if !p.types[name].isKind() {
				continue
			}
			kind := path.Join(p.group, path.Base(pkg)) + " " + name
			if kinds[kind], err = b.message(typeName{pkg, name}); err != nil {
				return nil, fmt.Errorf("%s: %w", kind, err)
			}
		}
	}
	return kinds, nil
}

// isKind reports whether a type has both TypeMeta and ObjectMeta.
func (d declaration) isKind() bool {
	s, ok := d.Expr.(*ast.StructType)
	has := func(t typeName) bool {
		return slices.ContainsFunc(s.Fields.List, func(f *ast.Field) bool { return d.resolve(f.Type) == t })
	}
	return ok && has(objectMeta) && has(typeName{metaPackage, "TypeMeta"})
}

// message adds the fields of a struct that its message lacks, and returns the message's index.
func (b *builder) message(t typeName) (int, error) {
	at, known := b.known[t]
	if !known {
		at = len(b.messages)
		b.messages, b.known[t] = append(b.messages, nil), at
	}
	if b.visited[t] {
		return at, nil
	}
	b.visited[t] = true
	d, err := b.lookup(t)
	if err != nil {
		return 0, err
	}
	for _, f := range d.Expr.(*ast.StructType).Fields.List {
		tag := reflect.StructTag(unquote(f.Tag))
		if d.resolve(f.Type).name == "TypeMeta" || tag.Get("json") == "-" {
			continue // runtime.Unknown has apiVersion and kind
		}
		field, err := b.field(d, f.Type, tag)
		if err != nil {
			return 0, fmt.Errorf("%s%v: %w", t.name, f.Names, err)
		}
		i := slices.IndexFunc(b.messages[at], func(g schema.Field) bool { return g.Number == field.Number })
		if i < 0 {
			field.Added, field.Removed = known && b.minor > current[0].minor, known && b.minor < current[0].minor
			b.messages[at] = append(b.messages[at], field)
		} else if first := b.messages[at][i]; first.Name != field.Name || first.Type != field.Type {
			log.Printf("1.%d: field %d of %s.%s is %q, but is read as %q", b.minor, field.Number, t.pkg, t.name, field.Name, first.Name)
		}
	}
	return at, nil
}

func (b *builder) field(d declaration, typ ast.Expr, tag reflect.StructTag) (field schema.Field, err error) {
	parts := strings.Split(tag.Get("protobuf"), ",")
	if len(parts) < 2 {
		return field, errors.New("it is not in protobuf")
	}
	number, err := strconv.ParseInt(parts[1], 10, 32)
	if err != nil {
		return field, err
	}
	options := strings.Split(tag.Get("json"), ",")
	field = schema.Field{
		Number: int32(number), Name: options[0],
		OmitEmpty: slices.Contains(options[1:], "omitempty"), OmitZero: slices.Contains(options[1:], "omitzero"),
	}
	if err := b.setType(&field, d, typ); err != nil {
		return field, err
	}
	if field.Name == "" && (field.Type != schema.Struct || field.Shape != schema.Value) {
		return field, errors.New("it has no name in JSON")
	}
	return field, nil
}

// setType sets the shape and type of a field, following named types to their definitions.
func (b *builder) setType(field *schema.Field, d declaration, typ ast.Expr) error {
	// A list of strings is a message only inside a list or a map.
	if basic, ok := basicTypes[types.ExprString(typ)]; ok && (basic != schema.Strings || field.Shape != schema.Value) {
		field.Type, field.Int32 = basic, types.ExprString(typ) == "int32"
		return nil
	}
	shaped := func(shape schema.Shape, element ast.Expr) error {
		if field.Shape != schema.Value {
			return fmt.Errorf("unsupported nesting of %s", types.ExprString(typ))
		}
		field.Shape = shape
		return b.setType(field, d, element)
	}
	switch typ := typ.(type) {
	case *ast.StarExpr:
		return shaped(schema.Pointer, typ.X)
	case *ast.ArrayType:
		return shaped(schema.List, typ.Elt)
	case *ast.MapType:
		return shaped(schema.Map, typ.Value)
	}
	name := d.resolve(typ)
	if form, ok := ownForms[name]; ok {
		field.Type = form
		return nil
	}
	named, err := b.lookup(name)
	if err != nil {
		return err
	}
	if b.packages[name.pkg].methods[name.name+".MarshalJSON"] {
		return fmt.Errorf("%s has its own form in JSON: teach it to this program and to internal/kube/object", name.name)
	}
	if _, ok := named.Expr.(*ast.StructType); !ok {
		return b.setType(field, named, named.Expr)
	}
	field.Type = schema.Struct
	field.Message, err = b.message(name)
	return err
}
