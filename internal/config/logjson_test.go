package config

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
)

// TestJSONLines: time, level and message come first, then the fields by name. None takes the
// place of another, and text stays readable.
func TestJSONLines(t *testing.T) {
	logger := logrus.New()
	logger.SetOutput(io.Discard)
	at := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	for _, c := range []struct {
		fields logrus.Fields
		want   string
	}{
		{nil, `{"ts":"2026-01-02T03:04:05.000006Z","level":"warning","msg":"a <b> \"c\""}` + "\n"},
		{logrus.Fields{"b": 1, "a": errors.New("x&y"), "msg": "m"},
			`{"ts":"2026-01-02T03:04:05.000006Z","level":"warning","msg":"a <b> \"c\"","a":"x&y","b":1,"fields.msg":"m"}` + "\n"},
	} {
		entry := logger.WithFields(c.fields)
		entry.Time, entry.Level, entry.Message = at, logrus.WarnLevel, `a <b> "c"`
		if line, err := (jsonFormatter{}).Format(entry); err != nil || string(line) != c.want {
			t.Errorf("%v, %s, not %s", err, line, c.want)
		}
	}
}
