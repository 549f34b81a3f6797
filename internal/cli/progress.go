package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/schollz/progressbar/v3"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// records is the unit that is counted, unless bytes are.
const records = " records"

// lineInterval is the time between progress lines when there is no bar.
const lineInterval = 5 * time.Second

// Progress reports on a long task: with a bar on a terminal, and otherwise with a line every
// few seconds.
type Progress struct {
	w     io.Writer
	verb  string
	total int64 // records or bytes of the whole task; 0: unknown
	bytes bool  // count bytes, not records

	bar      *progressbar.ProgressBar // nil if the output is not a terminal
	lastLine time.Time
	Wait     *waiting.Wait // reports a task that stalls
}

// StartProgress shows the progress of a task on w, which is the command's stderr. verb
// names the task, as in "restoring". total is the number of records; 0: unknown.
func StartProgress(w io.Writer, verb string, total int64) *Progress {
	return newProgress(w, verb, total, false)
}

// StartByteProgress is StartProgress for a task that counts bytes. Update supplies the total.
func StartByteProgress(w io.Writer, verb string) *Progress {
	return newProgress(w, verb, 0, true)
}

func newProgress(w io.Writer, verb string, total int64, bytes bool) *Progress {
	p := &Progress{w: w, verb: verb, total: total, bytes: bytes, lastLine: time.Now()}
	p.Wait = waiting.NewReporter(w).For("progress in " + verb + ": a disk, database or server is slow or does not answer, or another process holds a lock")
	if IsTerminal(w) {
		p.bar = progressbar.NewOptions64(cmp.Or(total, -1), // -1 shows a spinner
			progressbar.OptionSetWriter(w), progressbar.OptionSetDescription(verb), progressbar.OptionFullWidth(),
			progressbar.OptionShowCount(), progressbar.OptionShowBytes(bytes), progressbar.OptionUseIECUnits(true),
			progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionClearOnFinish(),
		)
	}
	return p
}

// Report receives the progress of a snapshot.Copy.
func (p *Progress) Report(done snapshot.Progress) {
	if p.bytes {
		p.Set(done.Bytes)
	} else {
		p.Set(done.Records)
	}
}

// Set sets the amount that is done.
func (p *Progress) Set(n int64) {
	p.Wait.Progress()
	switch {
	case p.bar != nil:
		if p.total > 0 {
			n = min(n, p.total-1) // the bar is full only when end is called
		}
		_ = p.bar.Set64(n) // a display error must not fail the task
	case time.Since(p.lastLine) >= lineInterval:
		p.lastLine = time.Now()
		text := p.amount(n)
		if p.total > 0 {
			text = fmt.Sprintf("%s of %s (%d %%)", strings.TrimSuffix(text, records), p.amount(p.total), 100*min(n, p.total)/p.total)
		}
		fmt.Fprintf(p.w, "keelson: %s: %s\n", p.verb, text)
	}
}

// Update is Set for a task that also knows its total.
func (p *Progress) Update(n, total int64) {
	if p.total != total {
		p.total = total
		if p.bar != nil {
			p.bar.ChangeMax64(total)
		}
	}
	p.Set(n)
}

func (p *Progress) amount(n int64) string {
	if p.bytes {
		return printable.Bytes(n)
	}
	return fmt.Sprint(n, records)
}

// End removes the bar. It must be called even if the task fails.
func (p *Progress) End() {
	p.Wait.End()
	if p.bar != nil {
		_ = p.bar.Finish()
		p.bar = nil
	}
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && isatty.IsTerminal(file.Fd())
}
