package switchover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/pkg/etcddir"
)

const (
	k3sData       = "/var/lib/rancher/k3s/server/db"
	k3sEtcdTLS    = "/var/lib/rancher/k3s/server/tls/etcd/"
	k3sKubeconfig = "/etc/rancher/k3s/k3s.yaml"
	k3sConfig     = "/etc/rancher/k3s/config.yaml"
	k3sDropIn     = k3sConfig + ".d/keelson.yaml"
	k3sUnit       = "/etc/systemd/system/k3s.service"
	k3sFinalizer  = "wrangler.cattle.io/managed-etcd-controller"
)

// k3sCustom matches the flags, keys and variables that move k3s's files, or that compete with the
// drop-in file.
var k3sCustom = regexp.MustCompile(`(?m)^(?:[^#\n]*?[\s'"={,])?(` +
	`(?:--)?(?:datastore-\w+|etcd-servers[\w-]*|disable-etcd)|--(?:data-dir|config|server)|-[cds]|data-dir:|server:|` +
	`K3S_(?:DATASTORE_\w+|DATA_DIR|CONFIG_FILE|URL))(?:[\s'"=:]|$)`)

// k3sDefault matches such settings with their default values, which installers spell out.
var k3sDefault = regexp.MustCompile(`[\w-]+['"]?[ =:]+(""|''|['"]?(/var/lib/rancher/k3s/?|` + k3sConfig + `)(['"\s]|$))`)

// k3sJoin matches the setting that names another server. With a datastore endpoint, it does not select etcd.
var k3sJoin = regexp.MustCompile(`(?m)(^|[\s'"={,])(--server|-s|server:|K3S_URL)([\s'"=]|$)`)

// namesKeelson matches a setting that names keelson's socket.
var namesKeelson = regexp.MustCompile(`(?m)^[^#\n]*` + endpoint)

type k3s struct{ unit }

func (k k3s) describe(toKeelson bool) description {
	d := description{kubeconfig: k3sKubeconfig, stops: "k3s", edits: "add " + k3sDropIn, growth: "k3s.md#several-servers-or-an-older-k3s"}
	if !toKeelson {
		d.edits = "remove " + k3sDropIn
	} else if k.Etcd {
		d.edits += ", and remove etcd's finalizer from the Nodes"
	}
	return d
}

func (k k3s) isDetached() bool { return !exists(k.Root + k3sDropIn) }

func (k k3s) checkBack(ctx context.Context) error { return k.checkSettings(ctx) }

func (k k3s) inspect(ctx context.Context) error {
	if k.systemctl(ctx, "is-active k3s") != nil {
		return ErrLayout.Errorf("k3s does not run as the systemd service k3s")
	}
	// If etcd's log exists, k3s uses etcd, whatever its settings say.
	k.Old = k.Root + k3sData + "/etcd"
	if k.Etcd = exists(filepath.Join(k.Old, etcddir.Log)); !k.Etcd {
		k.Old = k.Root + k3sData + "/state.db"
	}
	if err := k.checkSettings(ctx); err != nil || !k.Etcd {
		return err
	}
	settings, err := k.settings(ctx)
	k.Notes = append(k.Notes, k3sSnapshotNote(settings))
	return err
}

// settings returns the text of each source of k3s's settings.
func (k k3s) settings(ctx context.Context) (map[string]string, error) {
	service, err := k.Exec(ctx, "systemctl", "show", "--property=ExecStart,Environment", "k3s")
	if err != nil {
		return nil, err
	}
	settings := map[string]string{"k3s.service": service}
	for _, pattern := range []string{k3sConfig, k3sConfig + ".d/*.y*ml", k3sUnit + ".env", "/etc/default/k3s", "/etc/sysconfig/k3s"} {
		files, _ := filepath.Glob(k.Root + pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			settings[file] = string(text)
		}
	}
	return settings, nil
}

// checkSettings checks that only the drop-in file decides which datastore k3s uses.
func (k k3s) checkSettings(ctx context.Context) error {
	settings, err := k.settings(ctx)
	if err != nil {
		return err
	}
	if k.OnKeelson {
		delete(settings, k.Root+k3sDropIn)
	}
	for file, text := range settings {
		if namesKeelson.MatchString(text) {
			return ErrEndpoint.Errorf("%s points k3s at keelson", file)
		}
		if k.Cluster != nil {
			text = k3sJoin.ReplaceAllString(text, "$1$3")
		}
		if found := k3sCustom.FindStringSubmatch(k3sDefault.ReplaceAllString(text, " $3")); found != nil {
			return ErrLayout.Errorf("%s sets %q, so k3s may not use its default datastore", file, found[1])
		}
	}
	return nil
}

func (k k3s) checkUnswitched(ctx context.Context) error {
	if k.isHeld() {
		return nil
	}
	err := k.checkSettings(ctx)
	if errors.Is(err, ErrEndpoint) {
		return advice.Tag(err, ErrSwitched)
	}
	return err
}

func (k k3s) start(ctx context.Context) (err error) {
	order := ""
	if k.OnKeelson {
		order = afterKeelson
		err = k.wire()
	} else {
		err = remove(k.Root + k3sDropIn)
	}
	if err != nil {
		return err
	}
	if err := k.release(ctx, order); err != nil || !k.OnKeelson || !k.Etcd {
		return err
	}
	return k.await(ctx, "the removal of etcd's finalizer", func() error { return k.removeFinalizers(ctx) })
}

// removeFinalizers keeps the Nodes deletable. The finalizer's controller runs only with embedded
// etcd, and adds it again after the way back.
func (k k3s) removeFinalizers(ctx context.Context) error {
	nodes, err := k.list(ctx, "/api/v1/nodes")
	for _, node := range nodes {
		m := node.Metadata
		if i := slices.Index(m.Finalizers, k3sFinalizer); i >= 0 {
			patch := map[string]any{"resourceVersion": m.ResourceVersion, "finalizers": slices.Delete(m.Finalizers, i, i+1)}
			err = errors.Join(err, k.patch(ctx, "/api/v1/nodes/"+m.Name, map[string]any{"metadata": patch}))
		}
	}
	return err
}

func (k3s) localEtcd() etcdTLS {
	return etcdTLS{
		Endpoint: etcdEndpoint, CA: k3sEtcdTLS + "server-ca.crt", Cert: k3sEtcdTLS + "client.crt", Key: k3sEtcdTLS + "client.key",
		PeerCA: k3sEtcdTLS + "peer-ca.crt", Secret: k3sEtcdTLS + "peer-ca.key",
	}
}
