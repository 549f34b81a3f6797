package join

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// file is one that the service needs.
type file struct{ path, purpose string }

// ownFileSettings name files, and are no clusterspec.SharedSettings.
var ownFileSettings = []string{"cert-file", "key-file", "trusted-ca-file", "client-crl-file"}

// filesOf returns the files that a setting names.
func filesOf(key, value string) (paths []string) {
	switch {
	case key == encryptKey:
		return agekey.Files(value)
	case key == "auth-token":
		for option := range strings.SplitSeq(value, ",") {
			if name, path, _ := strings.Cut(option, "="); name == "priv-key" || name == "pub-key" {
				paths = append(paths, path)
			}
		}
	case strings.HasSuffix(key, "-file") && value != "":
		return []string{value}
	}
	return paths
}

// after returns the value of a setting once these changes are made.
func (p *Plan) after(changed [][2]string, key string) string {
	if i := slices.IndexFunc(changed, func(setting [2]string) bool { return setting[0] == key }); i >= 0 {
		return changed[i][1]
	}
	return p.Setting(key)
}

// namedFiles returns the files that the service opens with the changed settings, apart from the token.
func (p *Plan) namedFiles(changed [][2]string) (files []file) {
	for _, key := range slices.Concat(clusterspec.SharedSettings, ownFileSettings) {
		for _, path := range filesOf(key, p.after(changed, key)) {
			if filepath.IsAbs(path) { // this process may have another working directory than the service
				files = append(files, file{path, key})
			}
		}
	}
	return files
}

func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrNotExist)
}

// missingFiles returns a line for each file that the operator has to copy.
func (p *Plan) missingFiles(changed [][2]string) (lines string) {
	for _, f := range p.namedFiles(changed) {
		if isMissing(f.path) {
			lines += "\n  " + f.path + " (" + f.purpose + ")"
		}
	}
	usesBucket := slices.ContainsFunc(clusterspec.SharedSettings, func(key string) bool { return objstore.IsS3(p.after(changed, key)) })
	hasKeys := p.HasS3Keys || p.after(changed, s3FileKey) != ""
	if p.Job == JobAdd && usesBucket && p.Settings[clusterspec.HasS3Keys] != "" && !hasKeys {
		lines += "\n  " + switchover.S3EnvFile + " (the keys of the cluster's bucket)"
	}
	return lines
}

// checkFiles names all missing files at once.
func (p *Plan) checkFiles(changed [][2]string) error {
	if missing := p.missingFiles(changed); missing != "" {
		return ErrNoFile.Errorf("this machine lacks files that keelson needs:%s\n"+
			"Copy them from a member, or from the keys that you saved", missing)
	}
	return nil
}

// errNoToken also names the other missing files. Without the token, the cluster does not tell its own.
func (p *Plan) errNoToken() error {
	others := p.missingFiles(nil)
	if others != "" {
		others = "\nThese files are missing too:" + others
	}
	return ErrNoToken.Errorf("%s is missing: copy it from a member, together with any s3.env and backup keys there. "+
		"If there is no member, create it with: keelson token > %s%s", p.tokenFile(), shellquote.Word(p.tokenFile()), others)
}

// planAccess gives the service the private files that root has copied for it. Files outside keelson's directory may be another program's.
func (p *Plan) planAccess(ctx context.Context, changed [][2]string) error {
	var own, foreign []string
	for _, f := range p.namedFiles(changed) {
		switch {
		case !p.IsDenied(ctx, f.path):
		case strings.HasPrefix(f.path, filepath.Dir(p.ConfigFile)+"/"):
			own = append(own, f.path)
		default:
			foreign = append(foreign, shellquote.Path(f.path))
		}
	}
	if len(foreign) > 0 {
		return ErrNoFile.Errorf("the service's user cannot read all of its files: run chown %s %s, and check the directories above them",
			shellquote.Word(p.User), strings.Join(foreign, " "))
	}
	if len(own) > 0 {
		p.add("let the service read "+strings.Join(own, ", "), func(ctx context.Context) error {
			return p.ExecAll(ctx, append([]string{"chown", p.User}, own...))
		})
	}
	return nil
}
