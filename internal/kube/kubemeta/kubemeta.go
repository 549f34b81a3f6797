// Package kubemeta reads a few facts from the metadata of a stored Kubernetes object, for the
// history's index. Unlike package object, it needs no schema and decodes nothing else, so a
// server can afford it for every write. It reads protobuf and JSON, but nothing encrypted.
package kubemeta

import (
	"bytes"
	"encoding/json"
	"hash/crc32"
	"iter"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Meta has the facts. It is zero for a value that cannot be read.
type Meta struct {
	Created  time.Time
	Deleting bool // it has a deletionTimestamp
	Turnover bool // a built-in controller creates and deletes it routinely

	// Intent is a checksum of everything but the status, and the metadata that each write changes.
	Intent uint32

	managers []manager
}

// manager is an entry of managedFields.
type manager struct {
	name   string
	status bool
	time   int64
	fields int // their size
}

// turnover lists kinds with their controllers.
var turnover = [][3]string{
	{"Pod", "apps/v1", "ReplicaSet"}, {"Pod", "apps/v1", "StatefulSet"}, {"Pod", "apps/v1", "DaemonSet"}, {"Pod", "batch/v1", "Job"},
	{"ReplicaSet", "apps/v1", "Deployment"}, {"Job", "batch/v1", "CronJob"},
}

// Read returns the facts of a value. They do not alias it.
func Read(value []byte) (m Meta) {
	if envelope, ok := bytes.CutPrefix(value, []byte("k8s\x00")); ok {
		m = readProtobuf(envelope)
	} else if bytes.HasPrefix(value, []byte("{")) {
		m = readJSON(value)
	}
	m.Turnover = m.Turnover && !bytes.Contains(value, []byte("cronjob.kubernetes.io/instantiate")) // a person has started it
	return m
}

// readProtobuf uses the field numbers of apimachinery's Unknown and ObjectMeta.
func readProtobuf(envelope []byte) (m Meta) {
	kind := field(field(envelope, 1), 2)
	for number, value := range fields(field(field(envelope, 2), 1)) {
		if number != 7 && number != 17 { // generation and managedFields
			m.hash([]byte{byte(number)}, value)
		}
		switch number {
		case 8:
			if len(value) > 0 {
				m.Created = time.Unix(integer(value, 1), 0).UTC()
			}
		case 9:
			m.Deleting = true
		case 13:
			owned := [3]string{string(kind), string(field(value, 5)), string(field(value, 1))}
			m.Turnover = m.Turnover || integer(value, 6) != 0 && slices.Contains(turnover, owned)
		case 17:
			m.managers = append(m.managers, manager{
				name: string(field(value, 1)), status: string(field(value, 8)) == "status",
				time: integer(field(value, 4), 1), fields: len(field(value, 7)),
			})
		}
	}
	hasStatus := slices.ContainsFunc(m.managers, func(e manager) bool { return e.status })
	for number, value := range fields(field(envelope, 2)) {
		if number != 1 && (number != 3 || !hasStatus) {
			m.hash([]byte{byte(number)}, value)
		}
	}
	m.hash(nil, field(envelope, 1))
	return m
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (m *Meta) hash(name, value []byte) {
	m.Intent = crc32.Update(crc32.Update(m.Intent, castagnoli, name), castagnoli, value)
}

// fields yields the fields of a message up to the first malformed one.
func fields(message []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for {
			number, kind, end := protowire.ConsumeField(message)
			if end < 0 {
				return
			}
			_, _, start := protowire.ConsumeTag(message)
			value := message[start:end]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			if !yield(number, value) {
				return
			}
			message = message[end:]
		}
	}
}

func field(message []byte, wanted protowire.Number) []byte {
	for number, value := range fields(message) {
		if number == wanted {
			return value
		}
	}
	return nil
}

func integer(message []byte, number protowire.Number) int64 {
	value, _ := protowire.ConsumeVarint(field(message, number))
	return int64(value)
}

// members yields the names and values of a JSON object, or the values of an array. It checks only
// the nesting, which is far cheaper than encoding/json for a large status.
func members(data []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		var name []byte
		for i, start, depth := 1, 1, 1; i < len(data) && depth > 0; i++ {
			switch data[i] {
			case '"':
				for i++; i < len(data) && data[i] != '"'; i++ {
					if data[i] == '\\' {
						i++
					}
				}
			case '{', '[':
				depth++
			case ':':
				if depth == 1 {
					name, start = bytes.Trim(data[start:i], "\" \t\r\n"), i+1
				}
			case '}', ']', ',':
				if depth == 1 {
					if value := bytes.TrimSpace(data[start:i]); len(value) > 0 && !yield(name, value) {
						return
					}
					start = i + 1
				}
				if data[i] != ',' {
					depth--
				}
			}
		}
	}
}

// readJSON leaves Turnover unset, since built-in kinds are normally stored as protobuf.
func readJSON(object []byte) (m Meta) {
	for name, value := range members(object) {
		if string(name) == "metadata" {
			m.readMetadata(value)
		} else if string(name) != "status" {
			m.hash(name, value)
		}
	}
	return m
}

func (m *Meta) readMetadata(metadata []byte) {
	for name, value := range members(metadata) {
		switch string(name) {
		case "generation":
			continue
		case "managedFields":
			for _, entry := range members(value) {
				m.managers = append(m.managers, managerOf(entry))
			}
			continue
		case "creationTimestamp":
			m.Created = timeOf(value)
		case "deletionTimestamp":
			m.Deleting = !timeOf(value).IsZero()
		}
		m.hash(name, value)
	}
}

func managerOf(entry []byte) (e manager) {
	for name, value := range members(entry) {
		switch string(name) {
		case "manager":
			_ = json.Unmarshal(value, &e.name) // otherwise it is unknown
		case "subresource":
			e.status = string(value) == `"status"`
		case "time":
			e.time = timeOf(value).Unix()
		case "fieldsV1":
			e.fields = len(value)
		}
	}
	return e
}

func timeOf(value []byte) (at time.Time) {
	_ = at.UnmarshalJSON(value) // otherwise it is zero
	return at
}

// Managers returns the names of the field managers.
func (m Meta) Managers() []string {
	names := make([]string, len(m.managers))
	for i, e := range m.managers {
		names[i] = e.name
	}
	return names
}

// LastWrite returns the newest Unix time in managedFields, or 0.
func (m Meta) LastWrite() (newest int64) {
	for _, e := range m.managers {
		newest = max(newest, e.time)
	}
	return newest
}

// clockSkew is how many seconds an API server's clock may be behind the store's.
const clockSkew = 5

// Writer returns the manager that wrote a version at a Unix time, or "" if that is ambiguous, and
// whether it wrote the status subresource. before is zero if the previous version is unknown.
func (m Meta) Writer(before Meta, written int64) (name string, status bool) {
	if m.Deleting && !before.Deleting {
		return "", false // managedFields do not record who deletes
	}
	newest := m.LastWrite()
	var recent, changed []manager
	for _, e := range m.managers {
		if e.time < newest {
			continue
		}
		if written-e.time <= clockSkew {
			recent = append(recent, e)
		}
		if before.managers != nil && !slices.ContainsFunc(before.managers, e.unchangedSince) {
			changed = append(changed, e)
		}
	}
	switch {
	case len(changed) == 1:
		return changed[0].name, changed[0].status
	case len(recent) == 1:
		return recent[0].name, recent[0].status
	}
	return "", false
}

// unchangedSince counts the loss of fields as no change, since another manager has taken them.
func (e manager) unchangedSince(old manager) bool {
	return e.name == old.name && e.status == old.status && e.time == old.time && e.fields <= old.fields
}

// ResourcePrefix returns the start of a key up to its resource, such as /registry/pods/ or
// /registry/argoproj.io/applications/. For a shorter key, it is the directory.
func ResourcePrefix(key string) string {
	parts := strings.SplitAfterN(key, "/", 5)
	depth := 3
	if len(parts) > depth && strings.Contains(parts[2], ".") { // an API group
		depth++
	}
	return strings.Join(parts[:min(depth, len(parts)-1)], "")
}
