package sqlitefile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/storage/layout"
)

// The layout of the write-ahead log; see the package comment.
const (
	WALMagic    = 0x377f0682 // the lowest bit says that checksums use big-endian words
	WALHeader   = 32
	FrameHeader = 24
	FrameSize   = FrameHeader + PageSize
)

// Sum is the checksum of a WAL up to some frame.
type Sum struct{ s0, s1 uint32 }

// StoredSum returns the checksum that b begins with.
func StoredSum(b []byte) Sum {
	return Sum{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}

// Bytes returns s as the WAL stores it.
func (s Sum) Bytes() []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, s.s0), s.s1)
}

// Summer computes the checksums of a WAL.
type Summer struct{ BigEndian bool }

// ValidHeader reports whether the header of a WAL has the right magic and checksum.
func (c Summer) ValidHeader(h []byte) bool {
	return binary.BigEndian.Uint32(h)&^1 == WALMagic && c.Add(Sum{}, h[:24]) == StoredSum(h[24:])
}

// AddFrame continues the checksum s with a frame.
func (c Summer) AddFrame(s Sum, frame []byte) Sum {
	return c.Add(c.Add(s, frame[:8]), frame[FrameHeader:])
}

// Add continues the checksum s with b, whose length is a multiple of 8.
func (c Summer) Add(s Sum, b []byte) Sum {
	for ; len(b) >= 8; b = b[8:] {
		s.s0 += c.order(binary.LittleEndian.Uint32(b)) + s.s1
		s.s1 += c.order(binary.LittleEndian.Uint32(b[4:])) + s.s0
	}
	return s
}

// order converts between a little-endian word and a word of the checksum.
func (c Summer) order(x uint32) uint32 {
	if c.BigEndian {
		return bits.ReverseBytes32(x)
	}
	return x
}

// Fix is a word of a frame that differs in one byte from what may have been written.
type Fix struct {
	At   int // offset in the frame
	Word [4]byte
}

// Fixes returns every change of one byte after which frame, whose checksum is sum, would
// have the checksum that it stores. Changes of a word's highest bits are ambiguous.
func (c Summer) Fixes(frame []byte, sum Sum) (fixes []Fix) {
	// The checksum is linear. If a word is higher by delta and n words follow it, the
	// checksum is higher by delta times the Fibonacci numbers n and n+1, mod 2^32. One of
	// these is odd, so there is only one delta to try.
	stored := StoredSum(frame[16:])
	d0, d1 := stored.s0-sum.s0, stored.s1-sum.s1
	for n, f0, f1 := 0, uint32(0), uint32(1); n < (8+PageSize)/4; n, f0, f1 = n+1, f1, f0+f1 {
		delta := d1 * inverse(f1)
		if f1%2 == 0 {
			delta = d0 * inverse(f0)
		}
		if delta*f0 != d0 || delta*f1 != d1 {
			continue
		}
		fix := Fix{At: FrameSize - 4 - 4*n}
		if fix.At < FrameHeader {
			fix.At -= FrameHeader - 8 // salts and checksum are in between
		}
		word := frame[fix.At:][:4]
		binary.LittleEndian.PutUint32(fix.Word[:], c.order(c.order(binary.LittleEndian.Uint32(word))+delta))
		if Differ(fix.Word[:], word) == 1 {
			fixes = append(fixes, fix)
		}
	}
	return fixes
}

// inverse returns the multiplicative inverse of the odd number x, with Newton's
// iteration. x is its own inverse in the lowest three bits, and each round doubles the
// number of correct bits.
func inverse(x uint32) uint32 {
	y := x
	for range 4 {
		y *= 2 - x*y
	}
	return y
}

// Index is what the -shm file of a killed process says about the WAL. SQLite updates it
// after the fsync of each commit, but never syncs it. So after a power cut it may be out of
// date, but it is never ahead of the WAL that has its salts.
type Index struct {
	Salts     [8]byte
	Committed int64 // frames; 0 if there is no valid index
	Copied    int64 // frames that a checkpoint has copied to the database

	receipt Receipt // stands in for an index that is lost or rebuilt
}

// ReadIndex returns the index beside the database at path. Call it before SQLite opens the
// database: the first connection resets the index.
//
//	header   version(4) … frames(4, at 16) … salts(8, at 32) checksum(8)
//	then     a copy of the header, and the copied frames(4), all in native byte order
func ReadIndex(path string) (Index, error) {
	x, err := readSHM(path)
	if err == nil {
		x.receipt, err = readReceipt(filepath.Join(filepath.Dir(path), layout.Journal))
	}
	return x, err
}

func readSHM(path string) (Index, error) {
	f, err := os.Open(path + "-shm")
	if errors.Is(err, fs.ErrNotExist) {
		return Index{}, nil
	}
	if err != nil {
		return Index{}, err
	}
	defer f.Close()
	var b [100]byte
	if _, err := f.ReadAt(b[:], 0); errors.Is(err, io.EOF) {
		return Index{}, nil
	} else if err != nil {
		return Index{}, err
	}
	number := binary.NativeEndian.Uint32
	native := Summer{BigEndian: number([]byte{0, 0, 0, 1}) == 1}
	if !bytes.Equal(b[:48], b[48:96]) || native.Add(Sum{}, b[:40]) != (Sum{number(b[40:]), number(b[44:])}) {
		return Index{}, nil
	}
	return Index{Salts: [8]byte(b[32:]), Committed: int64(number(b[16:])), Copied: int64(number(b[96:]))}, nil
}

// Frames returns how many frames the WAL with these salts is known to have committed.
func (x Index) Frames(salts [8]byte) (frames int64) {
	if x.Salts == salts {
		frames = x.Committed
	}
	if x.receipt.salts == salts {
		frames = max(frames, x.receipt.frames)
	}
	return frames
}

// LostWAL reports whether the WAL of the database at path is gone, empty or zeroed, although
// it had commits that the database lacks. This is no proof of a loss: keelson truncates the
// WAL itself, and a power cut soon after that can leave the older index.
func (x Index) LostWAL(path string) bool {
	if x.Committed <= x.Copied {
		return false
	}
	f, err := os.Open(path + "-wal")
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	var header [WALHeader]byte
	_, err = f.ReadAt(header[:], 0)
	return errors.Is(err, io.EOF) || err == nil && header == [WALHeader]byte{}
}
