package switchover

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/base/advice"
)

// ErrNotJoined is the refusal of CheckNewNode.
const ErrNotJoined advice.Code = "not-joined"

const (
	kubeletKubeconfig   = "/etc/kubernetes/kubelet.conf"
	bootstrapKubeconfig = "/etc/kubernetes/bootstrap-kubelet.conf" // kubeadm join writes it, and kubeadm init does not
)

var k0sJoinToken = regexp.MustCompile(` --token-file[ =]|\bK0S_TOKEN=\S`)

// CheckNewNode fails if a service is about to add this machine to an existing control plane, and the keelson on
// whose socket it would run has no cluster. The socket's URL is the same on every machine, so such a node would
// serve an empty store under the cluster's CA.
//
// The package runs it before each start of these services. Invariant: it asks keelson only until the machine has
// the cluster's credentials, so it never delays the boot of an established node.
func (m *Machine) CheckNewNode(ctx context.Context, service string) error {
	joins := map[string]func(context.Context) bool{"kubelet": m.kubeadmJoins, "k3s": m.k3sJoins, "k0scontroller": m.k0sJoins}[service]
	if joins == nil {
		return fmt.Errorf("cannot check the service %q: use kubelet, k3s or k0scontroller", service)
	}
	if !joins(ctx) {
		return nil
	}
	const refusal = "%s is set up to join an existing cluster, but the keelson on this machine %s. " +
		"Run keelson join with the address of a running node, or give keelson the cluster's datastore, or restore its backup: see docs/join.md"
	if !exists(strings.TrimPrefix(m.Socket(), "unix://")) {
		return ErrNotJoined.Errorf(refusal, service, "is not running")
	}
	var keys int64
	err := m.connect(ctx, nil, func(ctx context.Context, s store) error {
		got, err := s.Get(ctx, "/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil {
			keys = got.Count
		}
		return err
	})
	switch {
	case err != nil:
		return ErrNotJoined.Errorf(refusal, service, "cannot be read ("+err.Error()+")")
	case keys == 0:
		return ErrNotJoined.Errorf(refusal, service, "is empty")
	}
	return nil
}

func (m *Machine) kubeadmJoins(context.Context) bool {
	manifest, _ := os.ReadFile(m.Root + apiManifest) // a worker has none
	return namesKeelson.Match(manifest) && exists(m.Root+bootstrapKubeconfig) && !exists(m.Root+kubeletKubeconfig)
}

// k3sJoins knows a further server by the address of another, or by a token that has the hash of an existing CA.
func (m *Machine) k3sJoins(ctx context.Context) bool {
	all, _ := k3s{unit{&Plan{Machine: m}, "k3s"}}.options(ctx) // k3s itself reports settings that cannot be read
	token := all.get("token")
	if file := all.get("token-file"); file != "" {
		text, _ := os.ReadFile(m.Root + file)
		token = string(text)
	}
	usesSocket := slices.ContainsFunc(all, func(o option) bool { return strings.Contains(o.value, endpoint) })
	hasCA := exists(m.Root + filepath.Join(cmp.Or(all.get("data-dir"), k3sHome), "server/tls/server-ca.key"))
	followsOther := all.get("server") != "" || strings.HasPrefix(token, "K10")
	return usesSocket && followsOther && !hasCA
}

func (m *Machine) k0sJoins(ctx context.Context) bool {
	service, _ := m.Exec(ctx, "systemctl", "show", "--property=ExecStart,Environment", "k0scontroller")
	value := func(flag *regexp.Regexp, otherwise string) string {
		if found := flag.FindStringSubmatch(service); found != nil {
			return filepath.Join("/", found[1])
		}
		return otherwise
	}
	config, _ := os.ReadFile(m.Root + value(k0sConfigFlag, k0sConfig)) // without it, k0s uses its own datastore
	hasCA := exists(m.Root + value(k0sDataFlag, k0sData) + "/pki/ca.key")
	return namesKeelson.Match(config) && k0sJoinToken.MatchString(service) && !hasCA
}
