package store

import "unsafe"

// stringOf and bytesOf convert a key without a copy. The bytes never change: nobody
// writes to requests after they are decoded, and the keys in responses and events are
// documented as read-only.

func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }
