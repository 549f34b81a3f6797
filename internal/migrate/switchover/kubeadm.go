package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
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
)

var (
	etcdFlag   = regexp.MustCompile(`^--etcd-(servers|servers-overrides|cafile|certfile|keyfile)=`)
	localEtcd  = regexp.MustCompile(`^--etcd-servers=https://(127\.0\.0\.1|\[::1\]):2379$`)
	customEtcd = regexp.MustCompile(`(?m)^[^#\n]*(--wal-dir|--config-file)`)
)

type kubeadm struct{ *Plan }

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
	if dir == "" || !localEtcd.MatchString(strings.Join(servers, " ")) || customEtcd.Match(etcd) || at(config, "etcd", "local").IsZero() {
		return ErrLayout.Errorf("kube-apiserver does not use just the local etcd as kubeadm sets it up")
	}
	k.Etcd, k.Old = true, k.Root+dir
	k.EtcdYAML, err = format(at(config, "etcd"))
	return err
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
	if err := k.await(ctx, "the kubelet to stop kube-apiserver", func() error {
		if _, err := k.get(ctx, "/version"); !errors.Is(err, client.ErrNoAnswer) {
			return cmp.Or(err, errors.New("it still answers"))
		}
		return nil
	}); err != nil {
		return err
	}
	if err := rename(k.Root+etcdManifest, k.Root+stoppedEtcd); err != nil {
		return err
	}
	return k.await(ctx, "the kubelet to stop etcd", k.checkEtcdStopped)
}

func (k kubeadm) start(ctx context.Context) error {
	if !k.OnKeelson && !exists(k.Root+etcdManifest) {
		if err := rename(k.Root+stoppedEtcd, k.Root+etcdManifest); err != nil {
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
	return k.await(ctx, "the update of kubeadm-config", func() error { return k.updateConfig(ctx) })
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
	k.setVolume(container, "volumeMounts", "mountPath: "+socketDir)
	k.setVolume(at(pod, "spec"), "volumes", "hostPath: {type: Directory, path: "+socketDir+"}")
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
	section := k.EtcdYAML
	if k.OnKeelson {
		section = "external: {endpoints: ['" + endpoint + "']}"
	}
	*at(config, "etcd") = *parse(section)
	k.setVolume(ensure(config, "apiServer", "{}"), "extraVolumes", "pathType: Directory, hostPath: "+socketDir+", mountPath: "+socketDir)
	text, err := format(config)
	if err == nil {
		_, err = k.API(ctx, adminKubeconfig, http.MethodPatch, kubeadmConfig, map[string]any{"data": map[string]any{"ClusterConfiguration": text}})
	}
	return err
}

// setVolume adds the socket's entry to a list, or removes it.
func (k kubeadm) setVolume(parent *yaml.Node, key, fields string) {
	list := ensure(parent, key, "[]")
	list.Content = slices.DeleteFunc(list.Content, func(item *yaml.Node) bool { return at(item, "name").Value == "keelson" })
	if k.OnKeelson {
		list.Content = append(list.Content, parse("{name: keelson, "+fields+"}"))
	}
}

// parse returns a zero node for invalid YAML. Nodes keep the operator's comments.
func parse(text string) *yaml.Node {
	var document yaml.Node
	if yaml.Unmarshal([]byte(text), &document) != nil || len(document.Content) == 0 {
		return new(yaml.Node)
	}
	return document.Content[0]
}

// format indents as kubeadm does.
func format(node *yaml.Node) (string, error) {
	var text strings.Builder
	e := yaml.NewEncoder(&text)
	e.SetIndent(2)
	e.CompactSeqIndent()
	err := errors.Join(e.Encode(node), e.Close())
	return text.String(), err
}

// at follows keys of maps and names of list items. It returns a zero node if one is missing.
func at(node *yaml.Node, path ...string) *yaml.Node {
	if len(path) == 0 {
		return node
	}
	for i, child := range node.Content {
		if node.Kind == yaml.MappingNode && i%2 == 1 && node.Content[i-1].Value == path[0] ||
			node.Kind == yaml.SequenceNode && at(child, "name").Value == path[0] {
			return at(child, path[1:]...)
		}
	}
	return new(yaml.Node)
}

func ensure(node *yaml.Node, key, empty string) *yaml.Node {
	if value := at(node, key); value.IsZero() {
		node.Content = append(node.Content, parse(key), parse(empty))
	} else if value.Kind == yaml.ScalarNode { // null
		*value = *parse(empty)
	}
	return at(node, key)
}
