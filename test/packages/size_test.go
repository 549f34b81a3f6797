package packages

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// recordedSize is the size of bin/keelson for linux/amd64, in bytes. A commit that changes it says what the bytes are for.
const recordedSize = 48_620_000

// TestSize fails if the program of make build grows by more than 2%. Keeping dead methods would add 12%.
func TestSize(t *testing.T) {
	tier.Gate(t)
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		t.Skip("the size is recorded only for linux/amd64")
	}
	program := os.Getenv("KEELSON_BINARY")
	if program == "" { // the harness would build one with symbols
		root, err := harness.Root()
		testaid.Must(t, err)
		command(t, root, "make", "build")
		program = filepath.Join(root, "bin/keelson")
	}
	info, err := os.Stat(program)
	testaid.Must(t, err)
	if budget := int64(recordedSize + recordedSize/50); info.Size() > budget {
		t.Errorf(`%s has %d bytes, but the budget for make build is %d. To find the cause, run this before and after your change:

	CGO_ENABLED=0 go build -tags=grpcnotrace -ldflags=-dumpdep -o bin/symbols . 2>bin/reasons
	grep -m 1 ReflectMethod bin/reasons       # must print nothing, or the linker keeps all exported methods
	go tool nm -size -sort size bin/symbols   # what is linked; bin/reasons says why

See test/packages/size.md. If the growth is needed, raise recordedSize, and give the reason in the commit message.`,
			program, info.Size(), budget)
	}
}
