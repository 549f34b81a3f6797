// Package schema is the form of the table by which internal/kube/object reads what
// kube-apiserver stores. internal/kube/object/generate writes it.
package schema

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
)

// Table says how Kubernetes stores the objects of its own kinds.
type Table struct {
	Kubernetes string            // the newest release, as v1.38.0
	Kinds      map[string]int    // where the message of "apps/v1 Deployment" is in Messages
	Printed    map[string]string // the version in which kubectl prints a kind that is stored in another one
	Dropped    map[string]int    // the first minor release that no longer has a kind in this version
	Messages   []Message
	Resources  []Resource
}

// Message has the fields of a protobuf message.
type Message []Field

// Field is a field in protobuf, and what it is in JSON.
type Field struct {
	Number  int32  `json:"n"`
	Name    string `json:"j,omitempty"` // in JSON; empty if the fields of the message are those of the object around it
	Type    Type   `json:"t"`
	Message int    `json:"m,omitempty"` // in Messages, if Type is Struct
	Shape   Shape  `json:"s,omitempty"`

	Int32 bool `json:"i,omitempty"` // an Int of 32 bits

	OmitEmpty bool `json:"e,omitempty"` // as encoding/json has it: empty is no value, list or map, but never a struct
	OmitZero  bool `json:"z,omitempty"`

	// The reference release, whose kubectl keelson imitates, lacks these fields.
	Added   bool `json:"a,omitempty"` // by a later release
	Removed bool `json:"r,omitempty"` // only earlier releases have it
}

// Type is what a value is.
type Type string

// The types with a form of their own are Kubernetes' own.
const (
	String      Type = "s"
	Bytes       Type = "b"
	Int         Type = "i"
	Bool        Type = "t"
	Struct      Type = "m"
	Strings     Type = "l" // a message of a list of strings, which JSON has as the list
	JSON        Type = "j" // a message of bytes that are JSON
	Time        Type = "time"
	MicroTime   Type = "micro"
	Duration    Type = "duration"
	Quantity    Type = "quantity"
	IntOrString Type = "ios"
)

// Shape is how many values a field has.
type Shape string

// A value is always there, in JSON too, unless it may be left out.
const (
	Value   Shape = ""
	Pointer Shape = "p"
	List    Shape = "l"
	Map     Shape = "m" // with strings as keys
)

// Resource is where objects of a kind are, and how people call it.
type Resource struct {
	Group      string   `json:"group,omitempty"`
	Name       string   `json:"name"`
	Singular   string   `json:"singular"`
	Kind       string   `json:"kind"`
	Short      []string `json:"short,omitempty"`
	Namespaced bool     `json:"namespaced,omitempty"`
	Prefix     string   `json:"prefix"`
}

// Encode returns a table's file. The same table gives the same bytes.
func Encode(t Table) ([]byte, error) {
	data, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	var buf bytes.Buffer
	w, err := gzip.NewWriterLevel(&buf, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(data); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// Decode reads a table's file.
func Decode(file []byte) (Table, error) {
	var t Table
	r, err := gzip.NewReader(bytes.NewReader(file))
	if err != nil {
		return t, fmt.Errorf("table: %w", err)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return t, fmt.Errorf("table: %w", err)
	}
	if err := json.Unmarshal(data, &t); err != nil {
		return t, fmt.Errorf("table: %w", err)
	}
	return t, nil
}
