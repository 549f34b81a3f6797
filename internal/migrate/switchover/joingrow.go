package switchover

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
	"github.com/keelson-io/keelson/internal/settings/generated"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// grows reports whether a single server becomes a cluster of one, which the others join.
func (j *Join) grows() bool { return j.Job == JobFound && j.hasData }

func (j *Join) planFound() {
	start := "enable keelson, and start it at " + j.OwnURL
	if j.grows() {
		j.add("make the data in "+j.DataDir+" that of the cluster", func(context.Context) error { return memberfile.MakeFirst(j.DataDir) })
		j.add(start, j.startFirst)
		return
	}
	j.add("let this node take over the limits and backup settings of the cluster's first node", func(context.Context) error {
		return j.generate([][2]string{{generated.InheritKey, ""}})
	})
	j.add(start, j.start)
}

// startFirst finds another machine with data on which the command has run at the same moment.
// Each looks after its own start, so at least one sees the other.
func (j *Join) startFirst(ctx context.Context) error {
	if err := j.start(ctx); err != nil {
		return err
	}
	view, err := j.peers.Look(ctx, []string{j.OwnURL}, j.targets(ctx))
	if err == nil && (view.Foreign || view.Split != nil) {
		return ErrTwoClusters.Errorf("another of these machines also has data, and each still serves its own. " +
			"Stop keelson wherever it has the data to give up, and run keelson join --rejoin there")
	}
	return err
}

// sharedSettings returns the changes to the settings that all nodes should have alike.
func (j *Join) sharedSettings() (changed [][2]string, _ error) {
	for _, key := range clusterspec.SharedSettings {
		value, now := j.Setting(key), j.Setting(key)
		if shared, ok := j.Settings[key]; ok && j.Job == JobAdd && !j.HasSetting(key) {
			value = shared
		}
		if key == metricsKey {
			value = j.onThisMachine(value)
		}
		if strings.HasSuffix(key, "-file") && value != "" && !exists(j.Root+value) {
			return nil, ErrNoToken.Errorf("the cluster's %s, %s, is missing: copy it from a member", key, value)
		}
		if value != now {
			changed = append(changed, [2]string{key, value})
		}
	}
	return changed, nil
}

// onThisMachine puts this node's address in the place of another machine's, in a list of URLs.
func (j *Join) onThisMachine(list string) string {
	urls := strings.Split(list, ",")
	for i, url := range urls {
		ip := net.ParseIP(hostOf(url))
		if _, isOwn := j.network.Find(ip); ip.IsGlobalUnicast() && !isOwn {
			urls[i] = withHost(url, net.ParseIP(hostOf(j.OwnURL)))
		}
	}
	return strings.Join(urls, ",")
}

// Inherit does for a waiting server what keelson join would have done if the cluster had existed.
// It returns clusterspec.ErrInherited once it has stored settings, and nil if the server has them all.
func (m *Machine) Inherit(peerURL string, shared map[string]string) (err error) {
	j := &Join{Machine: m, Job: JobAdd}
	j.OwnURL, j.Settings = peerURL, shared
	if j.network, err = localNetwork(); err != nil {
		return err
	}
	path := filepath.Join(m.DataDir, layout.Inherited)
	stored, _ := generated.Read(m.ConfigFile) // the server has just read both files
	before, _ := stored.Inherited(path, nil)
	changed, err := j.sharedSettings()
	changed = slices.DeleteFunc(changed, func(setting [2]string) bool {
		_, isGenerated := stored[setting[0]]
		_, isStored := before[setting[0]] // storing it again would restart the server forever
		needsRoot := setting[0] == "snapshot-dir" && m.lacksSnapshotDir(setting[1])
		return isGenerated || isStored || needsRoot || m.HasSetting(setting[0])
	})
	if err == nil {
		err = j.checkStart(changed)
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
	return fmt.Errorf("%w (%s)", clusterspec.ErrInherited, strings.Join(keysOf(changed), ", "))
}
