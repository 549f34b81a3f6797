// Package image tests the container image that make image builds. It unpacks the layers
// as a container runtime does, and runs the programs with only these files visible.
package image

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

const (
	patience = 2 * time.Minute
	release  = "v9.8.7"
)

// etcd is the version of the tools and of the API.
var etcd = strings.TrimPrefix(harness.EtcdVersion, "v")

// imageName returns the name of the image for a version of keelson.
func imageName(version string) string {
	return "localhost/keelson/etcd:" + etcd + "_keelson-" + version
}

func TestMain(m *testing.M) { harness.Main(m) }

// TestImage: the image has static programs for both architectures. Those for this machine
// run, as root and as another user. Building the same checkout again gives the same file.
func TestImage(t *testing.T) {
	tier.Scheduled(t, "image")
	root, err := harness.Root()
	testaid.Must(t, err)
	dir := harness.TempDir(t)
	file := filepath.Join(dir, "image.tar")
	makeImage(t, root, file)
	a := open(t, file, filepath.Join(dir, "archive"), imageName(release))
	for _, arch := range []string{"amd64", "arm64"} {
		t.Run(arch, func(t *testing.T) {
			fs := filepath.Join(dir, arch)
			config := a.unpack(t, arch, fs)
			static(t, fs, arch)
			if arch != runtime.GOARCH {
				return // this machine cannot run them
			}
			t.Run("root", func(t *testing.T) { serve(t, container{fs: fs, config: config}, "etcd", "--data-dir=/var/lib/etcd") })
			t.Run("user", func(t *testing.T) {
				if os.Getuid() != 0 {
					t.Skip("only root can run a program as another user")
				}
				serve(t, container{fs: fs, config: config, uid: 65532}, config.Entrypoint[0])
			})
		})
	}
	t.Run("kine", func(t *testing.T) {
		a := open(t, filepath.Join(dir, "image-kine.tar"), filepath.Join(dir, "kine-archive"), "localhost/keelson/kine:"+release)
		fs := filepath.Join(dir, "kine")
		inKinesPlace(t, container{fs: fs, config: a.unpack(t, runtime.GOARCH, fs)})
	})
	t.Run("again", func(t *testing.T) {
		elsewhere := filepath.Join(dir, "checkout")
		testaid.Must(t, os.Mkdir(elsewhere, 0o755))
		run(t, root, "sh", "-c", `git ls-files -z --cached --others --exclude-standard | tar -c --null -T - | tar -x -C "$0"`, elsewhere)
		second := filepath.Join(dir, "again.tar")
		makeImage(t, elsewhere, second)
		if sum(t, file) != sum(t, second) {
			t.Error("a copy of the checkout makes another file")
		}
	})
}

func makeImage(t *testing.T, checkout, file string) {
	t.Helper()
	run(t, checkout, "make", "image", "IMAGE="+file, "VERSION="+release, "COMMIT=0123456789", "SOURCE_DATE_EPOCH=1700000000")
}

// descriptor is a descriptor of the OCI specification: it refers to a blob.
type descriptor struct {
	Digest      string
	Platform    struct{ OS, Architecture string }
	Annotations map[string]string
}

// config tells a container runtime how to start the image.
type config struct {
	User       string
	Entrypoint []string
	Env        []string
	WorkingDir string
}

// archive is an unpacked image file.
type archive struct {
	dir   string
	index descriptor
}

func open(t *testing.T, file, dir, want string) archive {
	t.Helper()
	f, err := os.Open(file)
	testaid.Must(t, err)
	defer f.Close()
	extract(t, f, dir)
	var index struct{ Manifests []descriptor }
	content, err := os.ReadFile(filepath.Join(dir, "index.json"))
	testaid.Must(t, err)
	testaid.Must(t, json.Unmarshal(content, &index))
	if len(index.Manifests) != 1 { // Podman loads only archives with one image
		t.Fatalf("the archive has %d images", len(index.Manifests))
	}
	a := archive{dir: dir, index: index.Manifests[0]}
	if name := a.index.Annotations["io.containerd.image.name"]; name != want {
		t.Errorf("the image is called %q", name)
	}
	return a
}

// blob returns the path of a blob, after checking its digest.
func (a archive) blob(t *testing.T, digest string) string {
	t.Helper()
	path := filepath.Join(a.dir, "blobs", strings.ReplaceAll(digest, ":", "/"))
	if got := "sha256:" + sum(t, path); got != digest {
		t.Fatalf("%s has the digest %s", path, got)
	}
	return path
}

func (a archive) read(t *testing.T, digest string, v any) {
	t.Helper()
	content, err := os.ReadFile(a.blob(t, digest))
	testaid.Must(t, err)
	testaid.Must(t, json.Unmarshal(content, v))
}

// unpack creates the root file system of the image for arch. It also checks that
// manifest.json, which Docker's own store reads, names the same blobs.
func (a archive) unpack(t *testing.T, arch, fs string) config {
	t.Helper()
	var index struct{ Manifests []descriptor }
	a.read(t, a.index.Digest, &index)
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	for _, m := range index.Manifests {
		if m.Platform.OS == "linux" && m.Platform.Architecture == arch {
			a.read(t, m.Digest, &manifest)
		}
	}
	var image struct {
		Architecture string
		Config       config
	}
	a.read(t, manifest.Config.Digest, &image)
	if image.Architecture != arch {
		t.Errorf("the configuration is for %q", image.Architecture)
	}
	digests := []string{manifest.Config.Digest}
	for _, layer := range manifest.Layers {
		digests = append(digests, layer.Digest)
		f, err := os.Open(a.blob(t, layer.Digest))
		testaid.Must(t, err)
		content, err := gzip.NewReader(f)
		testaid.Must(t, err)
		extract(t, content, fs)
		testaid.Must(t, f.Close())
	}
	a.inDockersList(t, digests)
	return image.Config
}

func (a archive) inDockersList(t *testing.T, digests []string) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(a.dir, "manifest.json"))
	testaid.Must(t, err)
	var list []struct {
		Config string
		Layers []string
	}
	testaid.Must(t, json.Unmarshal(content, &list))
	want := "blobs/" + strings.ReplaceAll(strings.Join(digests, " blobs/"), ":", "/")
	for _, image := range list {
		if strings.Join(append([]string{image.Config}, image.Layers...), " ") == want {
			return
		}
	}
	t.Errorf("manifest.json has no image of %s: %s", want, content)
}

// extract unpacks the kinds of entries that the image has: directories, files and links.
func extract(t *testing.T, from io.Reader, dir string) {
	t.Helper()
	testaid.Must(t, os.MkdirAll(dir, 0o755))
	for r := tar.NewReader(from); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		testaid.Must(t, err)
		path := filepath.Join(dir, header.Name)
		switch header.Typeflag {
		case tar.TypeDir:
			testaid.Must(t, os.MkdirAll(path, 0o755))
			testaid.Must(t, os.Chmod(path, header.FileInfo().Mode()))
		case tar.TypeLink:
			testaid.Must(t, os.Link(filepath.Join(dir, header.Linkname), path))
		case tar.TypeSymlink:
			testaid.Must(t, os.Symlink(header.Linkname, path))
		case tar.TypeReg:
			testaid.Must(t, os.MkdirAll(filepath.Dir(path), 0o755)) // the archive does not list directories
			f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, header.FileInfo().Mode())
			testaid.Must(t, err)
			_, err = io.Copy(f, r)
			testaid.Must(t, errors.Join(err, f.Close()))
		default:
			t.Fatalf("%s is of type %q", header.Name, header.Typeflag)
		}
	}
}

// static checks that the programs are for arch and need no libraries.
func static(t *testing.T, fs, arch string) {
	t.Helper()
	for _, name := range []string{"keelson", "etcd", "etcdctl", "etcdutl"} {
		f, err := elf.Open(filepath.Join(fs, "usr/local/bin", name))
		testaid.Must(t, err)
		if want := map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[arch]; f.Machine != want {
			t.Errorf("%s is for %v", name, f.Machine)
		}
		for _, part := range f.Progs {
			if part.Type == elf.PT_INTERP || part.Type == elf.PT_DYNAMIC {
				t.Errorf("%s is no static program: it has a %v", name, part.Type)
			}
		}
		testaid.Must(t, f.Close())
	}
}

// container runs programs as the image's configuration says.
type container struct {
	fs     string
	config config
	uid    int
}

// command returns a command line that finds its program in the image's PATH.
func (c container) command(args ...string) []string {
	line := append([]string{"-i"}, c.config.Env...)
	line = append(line, "unshare", "--root="+c.fs, "--wd="+c.config.WorkingDir)
	if os.Getuid() != 0 {
		line = append(line, "--map-root-user")
	}
	if c.uid != 0 {
		line = append(line, fmt.Sprintf("--setuid=%d", c.uid), fmt.Sprintf("--setgid=%d", c.uid))
	}
	return append(append(line, "--"), args...)
}

// serve starts a server, and writes and reads with the image's etcdctl.
func serve(t *testing.T, c container, server ...string) {
	t.Helper()
	if c.config.User != "" {
		t.Errorf("the image sets the user %q, and kubeadm's pod needs root", c.config.User)
	}
	if out := run(t, "", "env", c.command("etcd", "--version")...); !strings.HasPrefix(out, "etcd Version: "+etcd+"\nkeelson Version: "+release+"\n") {
		t.Errorf("etcd --version prints %s", out)
	}
	if out := run(t, "", "env", c.command("etcdutl", "version")...); !strings.HasPrefix(out, "etcdutl version: "+etcd+"\n") {
		t.Errorf("etcdutl version prints %s", out)
	}
	socket := fmt.Sprintf("unix:///tmp/%d.sock", c.uid)
	p := harness.StartProcess(t, harness.TempDir(t), "server", "env", c.command(append(server, "--listen-client-urls="+socket)...)...)
	etcdctl := func(args ...string) []string {
		return c.command(append([]string{"etcdctl", "--endpoints=" + socket}, args...)...)
	}
	err := p.WaitReady(patience, func(ctx context.Context) error {
		return exec.CommandContext(ctx, "env", etcdctl("endpoint", "health")...).Run()
	})
	testaid.Must(t, err)
	run(t, "", "env", etcdctl("put", "greeting", "hello")...)
	if out := run(t, "", "env", etcdctl("get", "greeting")...); out != "greeting\nhello\n" {
		t.Errorf("get prints %q", out)
	}
	if err := p.Stop(); err != nil {
		t.Errorf("%v\n%s", err, p.LogTail(20))
	}
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func sum(t *testing.T, file string) string {
	t.Helper()
	f, err := os.Open(file)
	testaid.Must(t, err)
	defer f.Close()
	h := sha256.New()
	_, err = io.Copy(h, f)
	testaid.Must(t, err)
	return hex.EncodeToString(h.Sum(nil))
}
