package units

import (
	"strconv"
	"testing"
	"time"
)

const day = 24 * time.Hour

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "90s": 90 * time.Second, "7d": 7 * day, "7D": 7 * day, " 7 days ": 7 * day, "1d12h": 36 * time.Hour,
		"1.5d": 36 * time.Hour, "2w": 14 * day, "1h 30min": 90 * time.Minute, "24H": day, "-1d": -day,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "-", "7", "d", "1,5d", "1M", "1y", "1mo", "7d3", "1d-1h", "200000d", "100000d100000d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}

func TestParseBytes(t *testing.T) {
	for text, want := range map[string]int64{
		"8": 8, "-1": -1, "0x10": 16, "8GiB": 8 << 30, "8Gi": 8 << 30, "8 gib": 8 << 30, "8GB": 8e9, "8G": 8e9,
		"1.5MiB": 3 << 19, "8.589934592e+09": 8 << 30, "8_000": 8000, "010": 10, "-09": -9, "00": 0,
	} {
		if got, err := ParseBytes(text); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "GiB", "1.5", "8.000", "1,5GiB", "8 gigs", "-8GiB", "9EiB", "1e30", "NaN", "Inf", "9223372036854775808"} {
		if got, err := ParseBytes(text); err == nil {
			t.Errorf("%q is taken for %v", text, got)
		}
	}
}

// FuzzParse: whatever Go's own parsers accept keeps its value, unless it looks octal.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{"1h30m", "7d", "-1.5s", "8GiB", "0x10", "1e9"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDuration(text)
		if want, wantErr := time.ParseDuration(text); wantErr == nil && (err != nil || d != want) {
			t.Errorf("%q is %v, %v; want %v", text, d, err, want)
		}
		n, err := ParseBytes(text)
		if want, wantErr := strconv.ParseInt(decimal(text), 0, 64); wantErr == nil && (err != nil || n != want) {
			t.Errorf("%q is %v, %v; want %v", text, n, err, want)
		}
	})
}

// FuzzParseInt: a number means the same when it is printed again, and as a size.
func FuzzParseInt(f *testing.F) {
	for _, seed := range []string{"", "0", "-010", "0x10", "1_000", "1e+06", "8.589934592e+09", "1.5e0", "1e19", "inf", "0x1p4", " 7\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, ok := ParseInt(text)
		if !ok {
			return
		}
		again, _ := ParseInt(strconv.FormatInt(n, 10))
		if size, err := ParseBytes(text); again != n || size != n || err != nil {
			t.Errorf("%q is %d, then %d, and as a size %d, %v", text, n, again, size, err)
		}
	})
}
