package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
)

const (
	// A plain file is read in blocks, each of which is dated by its first event.
	blockSize = 4 << 20
	// An event is logged when its request completes, which takes at most a minute.
	logDelay = 65 * time.Second
	// disorder is how far events may be out of order, including clockSkew.
	disorder = 5 * time.Second
)

// period has the times of the writes, in order.
type period []time.Time

func periodOf(writes []Write) (p period) {
	for _, w := range writes {
		p = append(p, w.Second)
	}
	slices.SortFunc(p, time.Time.Compare)
	return p
}

// needs reports whether events between two times can matter. If the times are out of order, as in joined files, any can.
func (p period) needs(from, to time.Time) bool {
	i, _ := slices.BinarySearchFunc(p, from.Add(-logDelay), time.Time.Compare)
	return to.Before(from) || to.IsZero() || i < len(p) && p[i].Before(to.Add(disorder))
}

var errNoEvents = errors.New("it has no audit events in kube-apiserver's default format, JSON")

// files expands the patterns. It skips other files that they match, such as the policy.
func (l *Log) files() (all []string, _ error) {
	for _, pattern := range l.patterns {
		problem, before := os.ErrNotExist, len(all)
		names, err := expand(pattern)
		for _, name := range names {
			switch checkErr := check(name); {
			case checkErr == nil:
				all = append(all, name)
			case errors.Is(checkErr, errNoEvents), errors.Is(checkErr, os.ErrNotExist):
				problem = checkErr
			default:
				return nil, checkErr
			}
		}
		if len(all) == before {
			return nil, fmt.Errorf("%s: %w", pattern, cmp.Or(err, problem))
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// rotationStamp is the time in the name of a file that kube-apiserver has rotated.
var rotationStamp = regexp.MustCompile(`-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}`)

// rotationSuffix is what logrotate and gzip add.
var rotationSuffix = regexp.MustCompile(`([.-]\d+)?(\.gz)?$`)

func expand(pattern string) (names []string, _ error) {
	info, err := os.Stat(pattern)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return filepath.Glob(pattern)
	case err != nil:
		return nil, errors.Unwrap(err)
	case !info.IsDir() && !info.Mode().IsRegular():
		return nil, errors.New("a pipe or device cannot be searched: save the log to a file")
	}
	dir := pattern
	if !info.IsDir() {
		dir, names = filepath.Dir(pattern), []string{filepath.Clean(pattern)}
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		original := rotationSuffix.ReplaceAllString(rotationStamp.ReplaceAllString(entry.Name(), ""), "")
		if info.IsDir() || original == info.Name() {
			names = append(names, filepath.Join(dir, entry.Name()))
		}
	}
	return names, errors.Unwrap(err)
}

// check accepts an empty file, which is what a rotation leaves.
func check(name string) error {
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errNoEvents
	}
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	if text, _ := content(file); info.Size() > 0 && firstTime(text).IsZero() {
		return errNoEvents
	}
	return nil
}

func from(file io.ReaderAt, offset int64) io.Reader {
	return io.NewSectionReader(file, offset, math.MaxInt64-offset)
}

func content(file io.ReaderAt) (_ io.Reader, compressed bool) {
	if unpacked, err := gzip.NewReader(from(file, 0)); err == nil {
		return unpacked, true
	}
	return from(file, 0), false
}

// firstTime returns zero if the first block has no event.
func firstTime(r io.Reader) (at time.Time) {
	_ = eachLine(io.LimitReader(r, blockSize), 4<<10, func(line []byte) bool { // a scan reports the error
		if e := parse(line); e != nil {
			at = e.StageTimestamp
		}
		return at.IsZero()
	})
	return at
}

// eachLine calls fn until it returns false. A line that is longer than any write's event comes in pieces.
func eachLine(r io.Reader, readSize int, fn func([]byte) bool) error {
	const maxLine = 8 << 20
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, readSize), maxLine)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		end := bytes.IndexByte(data, '\n') + 1
		if end == 0 && (atEOF || len(data) == maxLine) {
			end = len(data)
		}
		if end == 0 {
			return 0, nil, nil
		}
		return end, data[:end], nil
	})
	for lines.Scan() {
		if !fn(lines.Bytes()) {
			break
		}
	}
	return lines.Err()
}

const readSize = 128 << 10

// scan calls fn with at least the lines that the period needs. A file that is still being compressed counts as damaged.
func scan(ctx context.Context, name string, p period, fn func([]byte)) (damaged, _ error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	text, compressed := content(file)
	if !compressed {
		return nil, scanPlain(ctx, file, info.Size(), p, fn)
	}
	if p.needs(firstTime(text), lastTime(info)) {
		text, _ = content(file)
		damaged = scanStream(ctx, text, p, fn)
	}
	return damaged, ctx.Err()
}

// lastTime returns a time after the last event of a file. A copy may have lost its modification time, but not its name.
func lastTime(info os.FileInfo) time.Time {
	stamp := strings.TrimPrefix(rotationStamp.FindString(info.Name()), "-")
	if at, err := time.Parse("2006-01-02T15-04-05.000", stamp); err == nil {
		return at
	}
	return info.ModTime()
}

func scanPlain(ctx context.Context, file io.ReaderAt, size int64, p period, fn func([]byte)) (err error) {
	next := firstTime(from(file, 0))
	for offset := int64(0); offset < size && err == nil; offset += blockSize {
		first := next
		if next = firstTime(from(file, offset+blockSize)); !p.needs(first, next) {
			continue
		}
		left := blockSize
		err = eachLine(from(file, offset), readSize, func(line []byte) bool {
			fn(line)
			left -= len(line)
			return left > 0
		})
		err = cmp.Or(err, ctx.Err())
	}
	return err
}

// scanStream cannot seek, but it parses only the lines in the period, and stops after them.
func scanStream(ctx context.Context, text io.Reader, p period, fn func([]byte)) error {
	end := p[len(p)-1].Add(logDelay)
	return eachLine(text, readSize, func(line []byte) bool {
		var at time.Time
		_ = at.UnmarshalText(peek(line, `geTimestamp":"`)) // a line without a time is needed
		if p.needs(at, at) {
			fn(line)
		}
		return !at.After(end) && ctx.Err() == nil
	})
}
