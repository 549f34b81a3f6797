package internal

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestNoStepAfterFailure: errors.Join and cmp.Or evaluate all their arguments. That suits checks and
// cleanups, but not a step that creates or changes a file.
func TestNoStepAfterFailure(t *testing.T) {
	step := regexp.MustCompile(`^(os\.(Rename|WriteFile|Mkdir|MkdirAll|Chmod|Symlink|Link)|durable\.Write|\w+\.Forget)$`)
	files := token.NewFileSet()
	for path, text := range filesNamed(t, ".go") {
		if strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "test/") || strings.HasPrefix(path, "bench/") {
			continue
		}
		file, err := parser.ParseFile(files, path, text, parser.SkipObjectResolution)
		testaid.Must(t, err)
		for node := range ast.Preorder(file) {
			if name, args := callOf(node); name == "errors.Join" || name == "cmp.Or" {
				for _, arg := range args[1:] {
					if name, _ := callOf(arg); step.MatchString(name) {
						t.Errorf("%s: %s also runs after a failure: use if", files.Position(arg.Pos()), name)
					}
				}
			}
		}
	}
}

func callOf(node ast.Node) (name string, args []ast.Expr) {
	call, ok := node.(*ast.CallExpr)
	if !ok {
		return "", nil
	}
	return types.ExprString(call.Fun), call.Args
}
