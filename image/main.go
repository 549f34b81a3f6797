// Image packs keelson and etcd's two tools into one archive that container runtimes
// import: an OCI image layout, with the list of images that Docker's own store reads.
//
//	keelson-image.tar
//	├── oci-layout, index.json     one image, for each architecture
//	├── manifest.json              the same, for Docker without containerd's store
//	└── blobs/sha256/…             configurations and layers, which both lists name
//
// Invariant: the archive depends on the programs and the flags only. No file carries the
// time or the user of the build.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// The first architecture has the image's plain tag in manifest.json.
var architectures = []string{"amd64", "arm64"}

type options struct {
	programs string // directory with a directory of programs for each architecture
	license  string
	out      string
	tag      string // the image's whole name
	version  string
	commit   string
	created  int64
	kine     bool // the image replaces kine's
}

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.programs, "programs", "", "directory with keelson, etcdctl and etcdutl in amd64 and arm64")
	flag.StringVar(&o.license, "license", "", "file with the license")
	flag.StringVar(&o.out, "out", "", "archive to write")
	flag.StringVar(&o.tag, "tag", "", "name of the image, with registry and tag")
	flag.StringVar(&o.version, "version", "", "keelson's version")
	flag.StringVar(&o.commit, "commit", "", "keelson's commit")
	flag.Int64Var(&o.created, "created", 0, "date of the image, as a Unix time")
	flag.BoolVar(&o.kine, "kine", false, "build the image that replaces kine's; the programs include sh")
	flag.Parse()
	if err := build(o); err != nil {
		log.Fatalf("image: %v", err)
	}
}

// build writes the archive, whole or not at all.
func build(o options) error {
	if _, err := name.NewTag(o.tag, name.StrictValidation); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(o.out), "image-*.tmp")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	files := filepath.Join(dir, "layout")
	list, err := writeLayout(files, o)
	if err != nil {
		return err
	}
	content, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(files, "manifest.json"), content, 0o600); err != nil {
		return err
	}
	archive := filepath.Join(dir, "archive")
	if err := pack(files, archive); err != nil {
		return err
	}
	return os.Rename(archive, o.out)
}

// writeLayout writes the image for all architectures into an OCI layout, and returns
// the list for manifest.json.
func writeLayout(dir string, o options) (tarball.Manifest, error) {
	var (
		index v1.ImageIndex = empty.Index
		list  tarball.Manifest
	)
	for i, arch := range architectures {
		img, err := newImage(arch, o)
		if err == nil && o.kine {
			img, err = inKinesPlace(img, filepath.Join(o.programs, arch))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", arch, err)
		}
		platform := &v1.Platform{OS: "linux", Architecture: arch}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: platform}})
		tag := o.tag
		if i > 0 { // there a tag has one architecture
			tag += "-" + arch
		}
		entry, err := dockerEntry(img, tag)
		if err != nil {
			return nil, err
		}
		list = append(list, entry)
	}
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return nil, err
	}
	return list, path.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"io.containerd.image.name":          o.tag, // containerd, Podman
		"org.opencontainers.image.ref.name": o.tag, // others
	}))
}

// newImage returns the image for one architecture. A new keelson changes the last layer
// only: who has the image's previous version fetches no tools.
func newImage(arch string, o options) (v1.Image, error) {
	programs := filepath.Join(o.programs, arch)
	system, err := systemLayer(programs, o.license)
	if err != nil {
		return nil, err
	}
	keelson, err := keelsonLayer(programs)
	if err != nil {
		return nil, err
	}
	created := v1.Time{Time: time.Unix(o.created, 0).UTC()}
	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err = mutate.Append(img,
		mutate.Addendum{Layer: system, History: v1.History{Created: created, CreatedBy: "etcdctl, etcdutl, certificates of authorities"}},
		mutate.Addendum{Layer: keelson, History: v1.History{Created: created, CreatedBy: "keelson " + o.version}},
	)
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = "linux", arch, created
	config.Config = v1.Config{
		// No user: kubeadm's pod runs as the image says, and only root can open the
		// data and the keys that it mounts.
		Entrypoint:   []string{"/usr/local/bin/keelson"},
		Env:          []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
		WorkingDir:   dataDir,
		ExposedPorts: map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "keelson",
			"org.opencontainers.image.description": "The etcd v3 API on SQLite, PostgreSQL and MySQL",
			"org.opencontainers.image.licenses":    "Apache-2.0",
			"org.opencontainers.image.version":     o.version,
			"org.opencontainers.image.revision":    o.commit,
		},
	}
	return mutate.ConfigFile(img, config)
}

// dockerEntry names the blobs of an image for manifest.json.
func dockerEntry(img v1.Image, tag string) (tarball.Descriptor, error) {
	blob := func(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }
	manifest, err := img.Manifest()
	if err != nil {
		return tarball.Descriptor{}, err
	}
	entry := tarball.Descriptor{Config: blob(manifest.Config.Digest), RepoTags: []string{tag}}
	for _, layer := range manifest.Layers {
		entry.Layers = append(entry.Layers, blob(layer.Digest))
	}
	return entry, nil
}
