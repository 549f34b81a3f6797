package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/keelson-io/keelson/internal/kube/client"
)

const (
	adminKubeconfig = "/etc/kubernetes/admin.conf"
	apiManifest     = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	etcdManifest    = "/etc/kubernetes/manifests/etcd.yaml"
	stoppedAPI      = "/etc/kubernetes/kube-apiserver.yaml.keelson-migrate"
	stoppedEtcd     = "/etc/kubernetes/etcd.yaml" + aside
	kubeadmConfig   = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config"

	// joinGuard is a file without which the kubelet does not start kube-apiserver. A joining control plane node
	// copies the socket's URL, and would otherwise serve its own empty keelson under this cluster's CA.
	joinGuard = "/etc/kubernetes/keelson-has-this-cluster"
)

var (
	etcdFlag  = regexp.MustCompile(`^--etcd-(servers|servers-overrides|cafile|certfile|keyfile)=`)
	localEtcd = regexp.MustCompile(`^--etcd-servers=https://(127\.0\.0\.1|\[::1\]):2379$`)
)

type kubeadm struct{ *Plan }

func (kubeadm) describe(bool) description {
	return description{
		kubeconfig: adminKubeconfig, stops: "kube-apiserver and its datastore", edits: "update its manifest and the ConfigMap kubeadm-config",
		growth: "kubeadm.md#add-a-control-plane-node",
	}
}

func (k kubeadm) isDetached() bool {
	manifest, _ := os.ReadFile(k.Root + apiManifest) // it is missing while the API is stopped
	return exists(k.Root+etcdManifest) || isStray(manifest)
}

func (k kubeadm) inspect(ctx context.Context) error {
	api, apiErr := os.ReadFile(k.Root + apiManifest)
	etcd, etcdErr := os.ReadFile(k.Root + etcdManifest)
	config, err := k.config(ctx)
	if err := cmp.Or(apiErr, etcdErr, err); err != nil {
		return ErrLayout.Errorf("cannot find kubeadm's local etcd: %w", err)
	}
	var servers []string
	for _, flag := range at(parse(string(api)), "spec", "containers", "kube-apiserver", "command").Content {
		if etcdFlag.MatchString(flag.Value) {
			k.EtcdFlags = append(k.EtcdFlags, flag.Value)
		}
		if strings.HasPrefix(flag.Value, "--etcd-servers") {
			servers = append(servers, flag.Value)
		}
	}
	dir := at(parse(string(etcd)), "spec", "volumes", "etcd-data", "hostPath", "path").Value
	flags := k.podFlags(etcdManifest, "etcd")
	custom := flags["wal-dir"] != "" || flags["config-file"] != ""
	if dir == "" || !localEtcd.MatchString(strings.Join(servers, " ")) || custom || at(config, "etcd", "local").IsZero() {
		return ErrLayout.Errorf("kube-apiserver does not use just the local etcd as kubeadm sets it up")
	}
	k.Etcd, k.Old = true, k.Root+dir
	if k.Cluster != nil {
		flags := k.podFlags(apiManifest, "kube-apiserver")
		k.Cluster.APIServer = "https://" + net.JoinHostPort(flags["advertise-address"], cmp.Or(flags["secure-port"], "6443"))
	}
	k.EtcdYAML, err = format(at(config, "etcd"))
	return err
}

func (k kubeadm) localEtcd() etcdTLS {
	api, etcd := k.podFlags(apiManifest, "kube-apiserver"), k.podFlags(etcdManifest, "etcd")
	return etcdTLS{
		Endpoint: api["etcd-servers"], CA: api["etcd-cafile"], Cert: api["etcd-certfile"], Key: api["etcd-keyfile"],
		PeerCA: etcd["peer-trusted-ca-file"], Secret: api["service-account-signing-key-file"],
	}
}

// podFlags is empty if the manifest cannot be read.
func (k kubeadm) podFlags(manifest, container string) map[string]string {
	text, _ := os.ReadFile(k.Root + manifest)
	flags := map[string]string{}
	for _, o := range podOptions(manifest, text, container) {
		flags[o.name] = o.value
	}
	return flags
}

// podOptions returns the flags of a container, after any of etcd's variables.
func podOptions(source string, manifest []byte, name string) (all options) {
	container := at(parse(string(manifest)), "spec", "containers", name)
	for _, variable := range at(container, "env").Content {
		if flag, found := variableFlag(at(variable, "name").Value, "ETCD_"); found {
			all = append(all, option{source, flag, at(variable, "value").Value})
		}
	}
	return append(all, parseArguments(source, append(texts(at(container, "command")), texts(at(container, "args"))...))...)
}

func (k kubeadm) etcdOptions(context.Context) (options, string, error) {
	file := etcdManifest
	if !exists(k.Root + file) {
		file = stoppedEtcd
	}
	text, err := os.ReadFile(k.Root + file)
	return podOptions(file, text, "etcd"), "etcd's flags in " + file, err
}

func (k kubeadm) checkUnswitched(context.Context) error {
	manifest, err := os.ReadFile(k.Root + apiManifest)
	if namesKeelson.Match(manifest) {
		return ErrSwitched.Errorf("%s points kube-apiserver at keelson", apiManifest)
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// stop removes kube-apiserver first, which cannot shut down without its datastore.
func (k kubeadm) stop(ctx context.Context) error {
	if err := rename(k.Root+apiManifest, k.Root+stoppedAPI); err != nil {
		return err
	}
	if err := k.Await(ctx, "the kubelet to stop kube-apiserver", func() error {
		if _, err := k.get(ctx, "/version"); !errors.Is(err, client.ErrNoAnswer) {
			return cmp.Or(err, errors.New("it still answers"))
		}
		return nil
	}); err != nil {
		return err
	}
	if k.Cluster != nil && !k.OnKeelson {
		k.cluster().awaitFollowers(ctx)
	}
	if err := rename(k.Root+etcdManifest, k.Root+stoppedEtcd); err != nil {
		return err
	}
	return k.Await(ctx, "the kubelet to stop etcd", k.checkEtcdStopped)
}

func (k kubeadm) start(ctx context.Context) error {
	if !k.OnKeelson && !exists(k.Root+etcdManifest) {
		if err := rename(k.Root+stoppedEtcd, k.Root+etcdManifest); err != nil {
			return err
		}
	}
	if k.OnKeelson {
		if err := k.wire(); err != nil {
			return err
		}
	}
	if !exists(k.Root + apiManifest) {
		if err := k.restoreManifest(); err != nil {
			return err
		}
	}
	if err := k.awaitAPI(ctx); err != nil {
		return err
	}
	if err := k.Await(ctx, "the update of kubeadm-config", func() error { return k.updateConfig(ctx) }); err != nil || k.OnKeelson {
		return err
	}
	return remove(k.Root + joinGuard)
}

// restoreManifest edits kube-apiserver's manifest. A saved copy would undo later upgrades.
func (k kubeadm) restoreManifest() error {
	text, err := os.ReadFile(k.Root + stoppedAPI)
	if err != nil {
		return err
	}
	pod, flags := parse(string(text)), k.EtcdFlags
	if k.OnKeelson {
		flags = []string{"--etcd-servers=" + endpoint}
	}
	container := at(pod, "spec", "containers", "kube-apiserver")
	command := at(container, "command")
	if command.IsZero() {
		return fmt.Errorf("%s is not a manifest of kube-apiserver", stoppedAPI)
	}
	command.Content = slices.DeleteFunc(command.Content, func(flag *yaml.Node) bool { return etcdFlag.MatchString(flag.Value) })
	for _, flag := range flags {
		command.Content = append(command.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: flag})
	}
	k.setVolumes(container, "volumeMounts", "mountPath: PATH")
	k.setVolumes(at(pod, "spec"), "volumes", "hostPath: {type: TYPE, path: PATH}")
	edited, err := format(pod)
	if err != nil {
		return err
	}
	if err := write(k.Root+stoppedAPI, edited); err != nil {
		return err
	}
	return rename(k.Root+stoppedAPI, k.Root+apiManifest)
}

func (k kubeadm) config(ctx context.Context) (*yaml.Node, error) {
	object, err := k.get(ctx, kubeadmConfig)
	data, _ := object["data"].(map[string]any)
	return parse(fmt.Sprint(data["ClusterConfiguration"])), err
}

// updateConfig changes the settings from which kubeadm upgrade writes new manifests.
func (k kubeadm) updateConfig(ctx context.Context) error {
	config, err := k.config(ctx)
	if err != nil {
		return err
	}
	if !k.OnKeelson && !at(config, "etcd", "local").IsZero() { // it was never changed, and a full etcd would refuse the write
		return nil
	}
	section := k.EtcdYAML
	if k.OnKeelson {
		section = "external: {endpoints: ['" + endpoint + "']}"
	}
	*at(config, "etcd") = *parse(section)
	k.setVolumes(ensure(config, "apiServer", "{}"), "extraVolumes", "pathType: TYPE, hostPath: PATH, mountPath: PATH")
	text, err := format(config)
	if err != nil {
		return err
	}
	return k.patch(ctx, kubeadmConfig, map[string]any{"data": map[string]any{"ClusterConfiguration": text}})
}

// setVolumes adds the entries for the socket and the guard to a list, or removes them.
func (k kubeadm) setVolumes(parent *yaml.Node, key, fields string) {
	list := ensure(parent, key, "[]")
	for _, v := range []struct{ name, kind, path string }{{"keelson", "Directory", socketDir}, {"keelson-guard", "File", joinGuard}} {
		list.Content = slices.DeleteFunc(list.Content, func(entry *yaml.Node) bool { return at(entry, "name").Value == v.name })
		if k.OnKeelson {
			list.Content = append(list.Content, parse("{name: "+v.name+", "+strings.NewReplacer("TYPE", v.kind, "PATH", v.path).Replace(fields)+"}"))
		}
	}
}
