package cmd

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/schollz/progressbar/v3"

	"github.com/keelson-io/keelson/internal/waiting"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// records is the unit that is counted, unless bytes are.
const records = " records"

// sayEvery is how often progress is printed where there is no bar.
const sayEvery = 5 * time.Second

// progress shows how far a long task is: with a bar on a terminal, and elsewhere with a
// line every few seconds.
type progress struct {
	w     io.Writer
	verb  string
	total int64 // records or bytes of the whole task; 0: unknown
	bytes bool  // count bytes, not records

	bar  *progressbar.ProgressBar // nil if the output is not a terminal
	said time.Time
	wait *waiting.Wait // reports a task that stalls
}

// startProgress shows the progress of a task on w, which is the command's stderr. verb
// names the task, as in "restoring". total is the number of records; 0: unknown.
func startProgress(w io.Writer, verb string, total int64) *progress {
	return newProgress(w, verb, total, false)
}

// startBytes is startProgress for a task that is counted in bytes. The task reports its
// total later, if it is known (of).
func startBytes(w io.Writer, verb string) *progress {
	return newProgress(w, verb, 0, true)
}

func newProgress(w io.Writer, verb string, total int64, bytes bool) *progress {
	p := &progress{w: w, verb: verb, total: total, bytes: bytes, said: time.Now()}
	p.wait = waiting.NewReporter(w).For("progress in " + verb + ": a disk, database or server is slow or does not answer, or another process holds a lock")
	if f, ok := w.(*os.File); ok && isatty.IsTerminal(f.Fd()) {
		length := total
		if length == 0 {
			length = -1 // shows a spinner
		}
		p.bar = progressbar.NewOptions64(length,
			progressbar.OptionSetWriter(w), progressbar.OptionSetDescription(verb), progressbar.OptionFullWidth(),
			progressbar.OptionShowCount(), progressbar.OptionShowBytes(bytes), progressbar.OptionUseIECUnits(true),
			progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionClearOnFinish(),
		)
	}
	return p
}

// report receives the progress of a snapshot.Copy.
func (p *progress) report(done snapshot.Progress) {
	if p.bytes {
		p.set(done.Bytes)
	} else {
		p.set(done.Records)
	}
}

// set sets how much of the total is done.
func (p *progress) set(n int64) {
	p.wait.Progress()
	switch {
	case p.bar != nil:
		if p.total > 0 {
			n = min(n, p.total-1) // the bar is full only when end is called
		}
		_ = p.bar.Set64(n) // a display error must not fail the task
	case time.Since(p.said) >= sayEvery:
		p.said = time.Now()
		text := p.amount(n)
		if p.total > 0 {
			text = fmt.Sprintf("%s of %s (%d %%)", strings.TrimSuffix(text, records), p.amount(p.total), 100*min(n, p.total)/p.total)
		}
		fmt.Fprintf(p.w, "keelson: %s: %s\n", p.verb, text)
	}
}

// of is set for a task that also reports its total.
func (p *progress) of(n, total int64) {
	if p.total != total {
		p.total = total
		if p.bar != nil {
			p.bar.ChangeMax64(total)
		}
	}
	p.set(n)
}

func (p *progress) amount(n int64) string {
	if p.bytes {
		return formatBytes(n)
	}
	return fmt.Sprint(n, records)
}

// end ends the display and removes the bar, even if the task has failed.
func (p *progress) end() {
	p.wait.End()
	if p.bar != nil {
		_ = p.bar.Finish()
		p.bar = nil
	}
}
