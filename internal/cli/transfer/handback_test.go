package transfer_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// TestExportToKine exports in each state of kine's file.
func TestExportToKine(t *testing.T) {
	t.Parallel()
	data, _ := clitest.NewData(t)
	file := filepath.Join(t.TempDir(), "state.db")
	r := newRecorder(t, "$FILE", file, "$DATA", data)
	take := func() {
		e, err := takeover.Parse("sqlite://"+file, takeover.Options{})
		testaid.Must(t, err)
		_, _, err = e.Take(t.Context(), testaid.NoLog(), nil)
		r.text += fmt.Sprintf("takeover: %v\n\n", errors.Join(err, e.Close()))
	}
	move := func(from, to string) {
		testaid.Must(t, os.Rename(file+from, file+to))
		r.text += "$ mv $FILE" + from + " $FILE" + to + "\n\n"
	}
	const own, other = "export --to=kine:$FILE", "export --to=kine:$FILE --from=$DATA"
	r.run(own, other+" --dry-run", other, own, other, other+" --force")
	take()
	r.run(own+" --dry-run", own, own)
	move(".keelson.old", ".keelson")
	take()
	r.run(own)
	move("", ".away")
	take()
	move(".away", "")
	r.run(own + " --force")
	take()
	move(".keelson", ".away")
	take()
	r.run(own + " --force")
	move(".before-keelson", "")
	r.run(own+" --dry-run", own)
}
