package kubemeta

import (
	"bytes"
	"encoding/json"
)

const controlPlaneLabel = "node-role.kubernetes.io/control-plane"

// Node has the facts that relate a Kubernetes Node to a machine. It is zero for a value that cannot be read.
type Node struct {
	ControlPlane bool
	Addresses    []string // IP addresses and host names
}

// ReadNode returns the facts of a stored Node.
func ReadNode(value []byte) (n Node) {
	envelope, isProtobuf := bytes.CutPrefix(value, []byte("k8s\x00"))
	if !isProtobuf {
		return readJSONNode(value)
	}
	const metadata, labels, status, addresses = 1, 11, 3, 5
	object := field(envelope, 2)
	for number, entry := range fields(field(object, metadata)) {
		if number == labels && string(field(entry, 1)) == controlPlaneLabel {
			n.ControlPlane = true
		}
	}
	for number, entry := range fields(field(object, status)) {
		if number == addresses {
			n.Addresses = append(n.Addresses, string(field(entry, 2)))
		}
	}
	return n
}

func readJSONNode(value []byte) (n Node) {
	var object struct {
		Metadata struct{ Labels map[string]string }
		Status   struct{ Addresses []struct{ Address string } }
	}
	if json.Unmarshal(value, &object) != nil {
		return n
	}
	_, n.ControlPlane = object.Metadata.Labels[controlPlaneLabel]
	for _, entry := range object.Status.Addresses {
		n.Addresses = append(n.Addresses, entry.Address)
	}
	return n
}
