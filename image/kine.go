package main

import (
	"archive/tar"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

// inKinesPlace gives an image the program, user, directory and volume of kine's. It is a
// separate image because kine's default database is relative to the working directory.
func inKinesPlace(img v1.Image, programs string) (v1.Image, error) {
	var l layerWriter
	l.directory("bin", 0o755)
	l.directory("db", 0o1777)
	l.add(tar.Header{Typeflag: tar.TypeSymlink, Name: "bin/kine", Linkname: "../usr/local/bin/keelson", Mode: 0o777}, nil)
	l.file("bin/sh", 0o755, filepath.Join(programs, "sh"))
	layer, err := l.layer()
	if err != nil {
		return nil, err
	}
	file, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	if img, err = mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: file.Created, CreatedBy: "kine, sh"}}); err != nil {
		return nil, err
	}
	config := file.Config
	config.Entrypoint, config.User, config.WorkingDir = []string{"/bin/kine"}, "65534:65534", "/"
	config.Volumes, config.ExposedPorts = map[string]struct{}{"/db": {}}, map[string]struct{}{"2379/tcp": {}}
	return mutate.Config(img, config)
}
