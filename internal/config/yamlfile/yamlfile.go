// Package yamlfile parses a settings file within limits that are far above any real one.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/smallfile"
)

// The limits, which docs/configuration.md states. An alias counts as a copy of its anchor.
const (
	maxDepth = 16
	maxNodes = 10_000
)

// ErrSyntax marks content that is not YAML.
var ErrSyntax = errors.New("not YAML")

// Read returns the content of a settings file.
func Read(path string) ([]byte, error) { return smallfile.Read(path, smallfile.MaxText) }

// Parse returns the root of the only document, or nil if there are only comments.
func Parse(content []byte) (*yaml.Node, error) {
	var document yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(content))
	if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, advice.Tag(err, ErrSyntax)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("write one YAML document, not several")
	}
	root := document.Content[0]
	return root, new(size).add(root, 1)
}

// size is that of a document with its aliases expanded.
type size struct{ nodes, bytes int }

func (s *size) add(n *yaml.Node, depth int) error {
	line := n.Line
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	s.nodes++
	s.bytes += len(n.Value)
	switch {
	case depth > maxDepth:
		return fmt.Errorf("line %d is nested too deeply: the limit is %d levels", line, maxDepth)
	case s.nodes > maxNodes || s.bytes > smallfile.MaxText:
		return fmt.Errorf("the file is too large from line %d on: the limit is %d keys and values, with %d MiB together",
			line, maxNodes, smallfile.MaxText>>20)
	}
	for _, child := range n.Content {
		if err := s.add(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}
