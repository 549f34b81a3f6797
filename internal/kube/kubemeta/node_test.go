package kubemeta

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// TestYear of test/controlplanes reads the Nodes of a real kube-apiserver.
func TestReadNode(t *testing.T) {
	nest := func(text string, path ...protowire.Number) string {
		for _, number := range slices.Backward(path) {
			text = string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), text))
		}
		return text
	}
	value := []byte("k8s\x00" + nest(nest(controlPlaneLabel, 1, 11, 1)+nest("10.0.0.1", 3, 5, 2), 2))
	if n := ReadNode(value); !n.ControlPlane || !slices.Equal(n.Addresses, []string{"10.0.0.1"}) {
		t.Errorf("got %+v", n)
	}
	for end := range value {
		if n := ReadNode(value[:end]); n.ControlPlane {
			t.Errorf("the first %d bytes are %+v", end, n)
		}
	}
}
