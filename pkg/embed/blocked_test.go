package embed

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/etcdtest"
)

// TestBlockedHostLog: an embedded server keeps writing while its host's logger blocks, and counts the dropped lines.
func TestBlockedHostLog(t *testing.T) {
	t.Parallel()
	dir, logger := testaid.ShortDir(t), logrus.New()
	r, w := io.Pipe()
	logger.SetOutput(w)
	s, err := Start(t.Context(), Config{
		DataDir: dir, ListenClientURLs: []string{"unix://" + dir + "/k.sock"}, WarningUnaryRequestDuration: time.Nanosecond,
		Logger: logger.WithField("padding", strings.Repeat("x", 1<<19)),
	})
	testaid.Must(t, err)
	etcdtest.PutSome(t, clientOf(t, s), "/a", "/b", "/c")
	metrics := httptest.NewRecorder()
	s.api.MetricsHandler().ServeHTTP(metrics, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if !regexp.MustCompile(`\nkeelson_log_dropped_lines_total [1-9]`).Match(metrics.Body.Bytes()) {
		t.Error("the metrics show no dropped line")
	}
	go func() { _ = w.CloseWithError(s.Close()) }()
	if text, err := io.ReadAll(r); err != nil || !strings.Contains(string(text), "log lines were dropped") {
		t.Errorf("the log does not mention the dropped lines: %v", err)
	}
}

// stalledScraper is a client that reads a response through a pipe.
type stalledScraper struct {
	http.ResponseWriter
	pipe     *io.PipeWriter
	deadline time.Time
}

func (s *stalledScraper) Write(p []byte) (int, error) { return s.pipe.Write(p) }

func (s *stalledScraper) SetWriteDeadline(at time.Time) error {
	s.deadline = at
	return nil
}

// TestStalledScraper: a scraper that stops reading holds up no write, and has a deadline.
func TestStalledScraper(t *testing.T) {
	t.Parallel()
	s, _ := start(t, Config{})
	r, w := io.Pipe()
	scraper := &stalledScraper{ResponseWriter: httptest.NewRecorder(), pipe: w}
	go func() {
		defer w.Close()
		s.api.MetricsHandler().ServeHTTP(scraper, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}()
	_, err := r.Read(make([]byte, 1))
	testaid.Must(t, err)
	etcdtest.PutSome(t, clientOf(t, s), "/a", "/b")
	if _, err := io.Copy(io.Discard, r); err != nil || scraper.deadline.IsZero() {
		t.Errorf("the scrape has the deadline %v: %v", scraper.deadline, err)
	}
}
