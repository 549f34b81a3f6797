package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// typeName names a Go type. Predeclared types have no package.
type typeName struct{ pkg, name string }

// declaration is a type's definition, with the context to resolve the names in it.
type declaration struct {
	ast.Expr
	pkg     string
	imports map[string]string
}

// goPackage is what the table needs from a package's source.
type goPackage struct {
	group   string // the constant GroupName
	types   map[string]declaration
	methods map[string]bool // as "Time.MarshalJSON"
}

// source parses the packages of one release on demand.
type source struct {
	modules  map[string]string // directories
	packages map[string]*goPackage
}

// unneeded matches files that are large and declare no API type.
var unneeded = regexp.MustCompile(`(_test|\.pb|swagger_doc_generated)\.go$|/zz_generated`)

func (s *source) load(pkg string) (*goPackage, error) {
	if p, ok := s.packages[pkg]; ok {
		return p, nil
	}
	var files []string
	for module, dir := range s.modules {
		if rest, ok := strings.CutPrefix(pkg, module+"/"); ok {
			files, _ = filepath.Glob(filepath.Join(dir, rest, "*.go")) // the pattern is valid
		}
	}
	p := &goPackage{types: make(map[string]declaration), methods: make(map[string]bool)}
	for _, name := range files {
		if unneeded.MatchString(name) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		p.add(pkg, file)
	}
	s.packages[pkg] = p
	return p, nil
}

func (p *goPackage) add(pkg string, file *ast.File) {
	imports := make(map[string]string)
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.ImportSpec:
			imported := unquote(node.Path)
			if node.Name != nil {
				imports[node.Name.Name] = imported
			} else {
				imports[path.Base(imported)] = imported
			}
		case *ast.TypeSpec:
			p.types[node.Name.Name] = declaration{node.Type, pkg, imports}
		case *ast.ValueSpec:
			if node.Names[0].Name == "GroupName" {
				p.group = unquote(node.Values[0])
			}
		case *ast.FuncDecl:
			if node.Recv != nil {
				p.methods[strings.TrimPrefix(types.ExprString(node.Recv.List[0].Type), "*")+"."+node.Name.Name] = true
			}
		default:
			return true
		}
		return false
	})
}

// unquote returns the value of a string literal, or "".
func unquote(e ast.Expr) string {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal == nil {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value)
	return text
}

// resolve returns the type that e names; the zero value if e is not a name.
func (d declaration) resolve(e ast.Expr) typeName {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		return typeName{d.imports[types.ExprString(e.X)], e.Sel.Name}
	case *ast.Ident:
		if types.Universe.Lookup(e.Name) != nil {
			return typeName{name: e.Name}
		}
		return typeName{d.pkg, e.Name}
	}
	return typeName{}
}

// lookup returns the definition of a type.
func (s *source) lookup(t typeName) (declaration, error) {
	p, err := s.load(t.pkg)
	if err != nil {
		return declaration{}, err
	}
	d, ok := p.types[t.name]
	if !ok {
		return d, fmt.Errorf("unknown type %s.%s", t.pkg, t.name)
	}
	return d, nil
}
