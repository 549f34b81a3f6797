package join

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/memberfile"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
	"github.com/keelson-io/keelson/internal/settings/generated"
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
	p.add("let this node take over the limits and backup settings of the cluster's first node", func(context.Context) error {
		return p.generate([][2]string{{generated.InheritKey, ""}})
	})
	p.add(start, p.start)
}

// startFirst finds another machine with data on which the command has run at the same moment.
// Each looks after its own start, so at least one sees the other.
func (p *Plan) startFirst(ctx context.Context) error {
	if err := p.start(ctx); err != nil {
		return err
	}
	view, err := p.peers.Look(ctx, []string{p.OwnURL}, p.targets(ctx))
	if err == nil && (view.Foreign || view.Split != nil) {
		return ErrTwoClusters.Errorf("another of these machines also has data, and each still serves its own. " +
			"Stop keelson wherever it has the data to give up, and run keelson join --rejoin there")
	}
	return err
}

// sharedSettings returns the changes to the settings that all nodes should have alike.
func (p *Plan) sharedSettings() (changed [][2]string, _ error) {
	for _, key := range clusterspec.SharedSettings {
		value, now := p.Setting(key), p.Setting(key)
		if shared, ok := p.Settings[key]; ok && p.Job == JobAdd && !p.HasSetting(key) {
			value = shared
		}
		if key == "listen-metrics-urls" {
			value = p.onThisMachine(value)
		}
		if strings.HasSuffix(key, "-file") && value != "" && !exists(p.Root+value) {
			return nil, ErrNoToken.Errorf("the cluster's %s, %s, is missing: copy it from a member", key, value)
		}
		if value != now {
			changed = append(changed, [2]string{key, value})
		}
	}
	return changed, nil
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
	before, _ := stored.Inherited(path, nil)
	changed, err := p.sharedSettings()
	changed = slices.DeleteFunc(changed, func(setting [2]string) bool {
		_, isGenerated := stored[setting[0]]
		_, isStored := before[setting[0]] // storing it again would restart the server forever
		needsRoot := setting[0] == "snapshot-dir" && p.lacksSnapshotDir(setting[1])
		return isGenerated || isStored || needsRoot || m.HasSetting(setting[0])
	})
	if err == nil {
		err = p.checkStart(changed)
	}
	if err != nil {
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
