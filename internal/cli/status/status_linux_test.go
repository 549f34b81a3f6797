package status_test

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestStatusOfWALDisk(t *testing.T) {
	t.Parallel()
	disk, w := clitest.SmallDisk(t, "128m"), clitest.NewServer(t)
	w.Restart(t, "--listen-peer-urls=unix://"+w.Dir+"/peer", "--wal-dir="+disk)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
	var fs syscall.Statfs_t
	testaid.Must(t, syscall.Statfs(disk, &fs))
	other, err := os.Create(disk + "/other")
	testaid.Must(t, err)
	testaid.Must(t, errors.Join(syscall.Fallocate(int(other.Fd()), 0, 0, int64(fs.Bavail)*fs.Bsize-20<<20), other.Close()))
	clitest.Settles(t, clitest.ExitFailed, w.Status, "The disk with the --wal-dir", "remove other programs' files")
	testaid.Must(t, os.Remove(other.Name()))
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

func TestStatusOfInodes(t *testing.T) {
	t.Parallel()
	data, wal := clitest.SmallDisk(t, "256m,nr_inodes=64"), clitest.SmallDisk(t, "256m,nr_inodes=64")
	w := clitest.NewServer(t, "--data-dir="+data+"/data")
	w.Restart(t, "--data-dir="+data+"/node", "--listen-peer-urls=unix://"+w.Dir+"/peer", "--wal-dir="+wal)
	for _, disk := range []string{data, wal} {
		clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
		testaid.Must(t, os.Mkdir(disk+"/other", 0o700))
		for range 64 {
			if _, err := os.MkdirTemp(disk+"/other", ""); !errors.Is(err, syscall.ENOSPC) {
				testaid.Must(t, err)
			}
		}
		clitest.Settles(t, clitest.ExitFailed, w.Status, "has no free inodes", disk)
		testaid.Must(t, os.RemoveAll(disk+"/other"))
	}
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

func TestStatusOfDisk(t *testing.T) {
	t.Parallel()
	disk := clitest.SmallDisk(t, "32m")
	w := clitest.NewServer(t, "--data-dir="+disk+"/data")
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
	testaid.Must(t, os.WriteFile(disk+"/other", make([]byte, 26<<20), 0o600))
	clitest.Settles(t, clitest.ExitFailed, w.Status, "has only", "remove other programs' files")
	if err := os.WriteFile(disk+"/more", make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status, "is full", "Writes resume", "!disarm")
	testaid.Must(t, errors.Join(os.Remove(disk+"/other"), os.Remove(disk+"/more")))
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, w.Endpoint).Put(t.Context(), "k", "v")))
}
