//go:build !linux

package sqlitefile

import "os"

// mapping exists only on Linux. Elsewhere all pages are read from the file.
type mapping struct{}

func newMapping(*os.File) *mapping { return nil }

func (m *mapping) tick()             {}
func (m *mapping) page(int64) []byte { return nil }
func (m *mapping) missed(int64)      {}
func (m *mapping) close()            {}
