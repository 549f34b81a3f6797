package server

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// This file writes protobuf's wire format, for fields with numbers below 16, whose tags
// take one byte. The sizes include the tag. They are 0 for a field that is left out.

const (
	varintType = byte(protowire.VarintType)
	bytesType  = byte(protowire.BytesType)
)

func sizeUint(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

func sizeInt(v int64) int { return sizeUint(uint64(v)) }

func sizeBool(v bool) int {
	if v {
		return 2
	}
	return 0
}

func sizeBytes(n int) int {
	if n == 0 {
		return 0
	}
	return sizeNested(n)
}

// sizeNested returns the size of a field with a message of n bytes.
func sizeNested(n int) int { return 1 + protowire.SizeBytes(n) }

func (e *encoder) uint(field byte, v uint64) {
	if v != 0 {
		e.buf = protowire.AppendVarint(append(e.buf, field<<3|varintType), v)
	}
}

func (e *encoder) int(field byte, v int64) { e.uint(field, uint64(v)) }

func (e *encoder) bool(field byte, v bool) {
	if v {
		e.buf = append(e.buf, field<<3|varintType, 1)
	}
}

// beginMessage begins a field with a message of n bytes.
func (e *encoder) beginMessage(field byte, n int) {
	e.grow(messageOverhead)
	e.buf = protowire.AppendVarint(append(e.buf, field<<3|bytesType), uint64(n))
}

// bytes writes v, or refers to it if it is large enough.
func (e *encoder) bytes(field byte, v []byte) {
	if len(v) == 0 {
		return
	}
	shared := e.share && len(v) >= sharedBytes
	if !shared {
		e.grow(len(v) + messageOverhead)
	}
	e.buf = protowire.AppendVarint(append(e.buf, field<<3|bytesType), uint64(len(v)))
	if shared {
		e.flush()
		e.parts = append(e.parts, v)
		return
	}
	e.buf = append(e.buf, v...)
}

func (e *encoder) string(field byte, v string) {
	if v != "" {
		e.buf = append(protowire.AppendVarint(append(e.buf, field<<3|bytesType), uint64(len(v))), v...)
	}
}

// messageOverhead is the maximum size of a message without its byte strings: six numbers
// and two lengths.
const messageOverhead = 8 * (1 + 10)
