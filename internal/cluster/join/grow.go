package join

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// grows reports whether a single server becomes a cluster of one, which the others join.
func (p *Plan) grows() bool { return p.Job == JobFound && p.hasData }

func (p *Plan) planFound() {
	start := "enable keelson, and start it at " + p.OwnURL
	if p.grows() {
		p.add("make the data in "+p.DataDir+" that of the cluster", func(context.Context) error { return memberfile.MakeFirst(p.DataDir) })
		p.add(start, p.startFirst)
		return
	}
	p.add("let this node take over the limits and backup settings of the cluster's first node", func(ctx context.Context) error {
		if err := p.grantCopyDir(ctx); err != nil {
			return err
		}
		return p.generate([][2]string{{generated.InheritKey, ""}})
	})
	p.add(start, p.startInvited)
}

// grantCopyDir lets the service keep its inherited settings beside the configuration file.
func (p *Plan) grantCopyDir(ctx context.Context) error {
	if err := generated.MakeCopyDir(p.ConfigFile); err != nil {
		return err
	}
	return p.ExecAll(ctx, []string{"chown", "-RH", p.User + ":", generated.CopyDir(p.ConfigFile)})
}

// startFirst finds another machine with data on which the command has run at the same moment.
// Each looks after its own start, so at least one sees the other.
func (p *Plan) startFirst(ctx context.Context) error {
	if err := p.startInvited(ctx); err != nil {
		return err
	}
	view, err := p.peers.Look(ctx, []string{p.OwnURL}, p.targets(ctx))
	if err == nil && (view.Foreign || view.Split != nil) {
		return ErrTwoClusters.Errorf("another of these machines also has data, and each still serves its own. " +
			"Stop keelson wherever it has the data to give up, and run keelson join --rejoin there")
	}
	return err
}

const (
	encryptKey  = "backup-encrypt-to"
	identityKey = "backup-identity-file"
	s3FileKey   = "snapshot-s3-env-file"
)

// sharedSettings returns the changes to the settings that all nodes should have alike.
func (p *Plan) sharedSettings() (changed [][2]string) {
	for _, key := range clusterspec.SharedSettings {
		value, now := p.Setting(key), p.Setting(key)
		if p.inherits(key) {
			value = p.Settings[key]
		}
		if key == "listen-metrics-urls" {
			value = p.onThisMachine(value)
		}
		if value != now {
			changed = append(changed, [2]string{key, value})
		}
	}
	if p.needsPrivateKey() && p.after(changed, identityKey) == "" { // the cluster keeps that key off its servers
		changed = append(changed, [2]string{clusterspec.RestoreIfEmpty, "false"})
	}
	return changed
}

// inherits reports whether the node takes the cluster's value of a setting. It is not asked for a secret that it can do without.
func (p *Plan) inherits(key string) bool {
	shared, isShared := p.Settings[key]
	switch {
	case !isShared || p.Job != JobAdd || p.HasSetting(key):
		return false
	case key == identityKey:
		return p.needsPrivateKey() || !isMissing(shared)
	case key == s3FileKey:
		return !p.HasS3Keys
	}
	return true
}

// needsPrivateKey reports whether a new node encrypts with the cluster's key, and would restore those backups at its start.
func (p *Plan) needsPrivateKey() bool {
	shared := p.Settings[encryptKey]
	encrypts := p.Job == JobAdd && shared != "" && shared != protection.None
	return encrypts && (!p.HasSetting(encryptKey) || p.Setting(encryptKey) == shared) && p.Setting(clusterspec.RestoreIfEmpty) == "true"
}

// onThisMachine puts this node's address in the place of another machine's, in a list of URLs.
func (p *Plan) onThisMachine(list string) string {
	urls := strings.Split(list, ",")
	for i, url := range urls {
		ip := net.ParseIP(hostOf(url))
		if _, isOwn := p.network.Find(ip); ip.IsGlobalUnicast() && !isOwn {
			urls[i] = withHost(url, net.ParseIP(hostOf(p.OwnURL)))
		}
	}
	return strings.Join(urls, ",")
}

// Inherit does for a waiting server what keelson join would have done if the cluster had existed.
// It returns clusterspec.ErrInherited once it has stored settings, and nil if the server has them all.
func Inherit(m *switchover.Machine, peerURL string, shared map[string]string) (err error) {
	p := &Plan{Machine: m, Job: JobAdd}
	p.OwnURL, p.Settings = peerURL, shared
	if p.network, err = localNetwork(p.Host); err != nil {
		return err
	}
	path := filepath.Join(m.DataDir, layout.Inherited)
	stored, _ := generated.Read(m.ConfigFile) // the server has just read both files
	before, _ := stored.Inherited(generated.InheritedPath(m.ConfigFile, path), nil)
	changed := slices.DeleteFunc(p.sharedSettings(), func(setting [2]string) bool {
		_, isGenerated := stored[setting[0]]
		_, isStored := before[setting[0]] // storing it again would restart the server forever
		needsRoot := setting[0] == "snapshot-dir" && p.lacksSnapshotDir(setting[1])
		isChosen := m.HasSetting(setting[0]) && setting[0] != clusterspec.RestoreIfEmpty // the package's file has that one
		return isGenerated || isStored || needsRoot || isChosen
	})
	if err := p.checkStart(changed); err != nil {
		return fmt.Errorf("%s. Then run keelson join on this machine", err.Error())
	}
	if len(changed) == 0 {
		return nil
	}
	if err := os.MkdirAll(m.DataDir, 0o700); err != nil {
		return err
	}
	if err := generated.SetIn(path, m.ConfigFile, changed); err != nil {
		return err
	}
	var keys []string
	for _, setting := range changed {
		keys = append(keys, setting[0])
	}
	return fmt.Errorf("%w (%s)", clusterspec.ErrInherited, strings.Join(keys, ", "))
}
