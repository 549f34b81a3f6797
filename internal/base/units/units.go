// Package units parses durations and sizes as people write them.
package units

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

var (
	errDuration = errors.New("not a duration: write it with a unit, such as 10m, 1h30m or 7d")
	errBytes    = errors.New("not a size: write a number of bytes, or use a unit, such as 512MiB or 8GiB")
)

// durationUnits maps the names of a unit to its length. Months and years have no fixed
// length, so they are missing.
var durationUnits = map[time.Duration][]string{
	time.Nanosecond:    {"ns"},
	time.Microsecond:   {"us", "µs", "μs"},
	time.Millisecond:   {"ms"},
	time.Second:        {"s", "sec", "secs", "second", "seconds"},
	time.Minute:        {"m", "min", "mins", "minute", "minutes"},
	time.Hour:          {"h", "hr", "hrs", "hour", "hours"},
	24 * time.Hour:     {"d", "day", "days"},
	7 * 24 * time.Hour: {"w", "week", "weeks"},
}

var durationTerm = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) *(\pL+) *`)

// ParseDuration is time.ParseDuration with days and weeks, spelled-out units and spaces:
// 7d, 1d12h, "2 weeks". A day is 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest, negative := strings.CutPrefix(text, "-")
	var total time.Duration
	for first := true; first || rest != ""; first = false {
		term := durationTerm.FindStringSubmatch(rest)
		if term == nil {
			return 0, errDuration
		}
		n, err := strconv.ParseFloat(term[1], 64)
		length := n * float64(durationUnit(term[2]))
		if err != nil || durationUnit(term[2]) == 0 || length >= math.MaxInt64 {
			return 0, errDuration
		}
		if total += time.Duration(math.Round(length)); total < 0 {
			return 0, errDuration
		}
		rest = rest[len(term[0]):]
	}
	if negative {
		return -total, nil
	}
	return total, nil
}

// durationUnit returns the length of the named unit, or 0.
func durationUnit(name string) time.Duration {
	if name == "M" { // minutes or months
		return 0
	}
	for length, names := range durationUnits {
		for _, known := range names {
			if strings.EqualFold(name, known) {
				return length
			}
		}
	}
	return 0
}

var leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*([0-9])`)

// ParseInt parses a whole number. A leading zero does not make it octal. It may have an exponent,
// because Helm prints large numbers as 8.589934592e+09.
func ParseInt(text string) (n int64, ok bool) {
	text = strings.TrimSpace(text)
	if n, err := strconv.ParseInt(decimal(text), 0, 64); err == nil {
		return n, true
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || !strings.ContainsAny(text, "eE") || f != math.Trunc(f) || math.Abs(f) >= math.MaxInt64 {
		return 0, false
	}
	return int64(f), true
}

// decimal removes the leading zeros for which Go reads a number as octal.
func decimal(text string) string { return leadingZeros.ReplaceAllString(text, "$1$2") }

// ParseBytes parses a whole number of bytes, or a size with a unit. GiB and Gi are powers
// of 1024, GB and G powers of 1000, as in Kubernetes.
func ParseBytes(text string) (int64, error) {
	text = strings.TrimSpace(text)
	if n, ok := ParseInt(text); ok {
		return n, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil { // a fraction, which has probably lost its unit
		return 0, errBytes
	}
	// humanize ignores commas, and would take 1,5GiB for 15 GiB.
	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64 || strings.Contains(text, ",") {
		return 0, errBytes
	}
	return int64(n), nil
}

// Span formats a duration roughly, in one unit.
func Span(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d s", max(0, d/time.Second))
}
