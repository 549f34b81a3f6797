package node

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

// install installs the deb.
func (v *vm) install() {
	v.t.Helper()
	v.write("keelson.deb", read(v.t, setting(v.t, "KEELSON_DEB")))
	v.run("dpkg -i keelson.deb")
}

// configure changes a setting of the service.
func (v *vm) configure(key, value string) {
	v.t.Helper()
	v.run(fmt.Sprintf("sed -i -e '$a %s: %s' -e '/^%[1]s:/d' /etc/keelson/keelson.yaml", key, value))
}

// initCluster creates a cluster with a Deployment.
func (v *vm) initCluster(config, command string) {
	v.t.Helper()
	v.write("cluster.yaml", config)
	v.run("cat cluster.yaml offline.yaml >/etc/kubernetes/kubeadm.yaml; " + command + " >init.log")
	kubeconfig, err := v.try("", "sync; cat /etc/kubernetes/super-admin.conf")
	testaid.Must(v.t, err)
	testaid.Must(v.t, os.WriteFile(v.dir+"/kubeconfig", []byte(kubeconfig), 0o600))
	v.kubectl("create deployment web --image=localhost/pause:test")
	v.scale(1)
	v.run("sync")
}

// tryKubectl runs kubectl on the host, where it is fast.
func (v *vm) tryKubectl(ctx context.Context, input, args string) (string, error) {
	cmd := exec.CommandContext(ctx, os.Getenv("KEELSON_NODE_BIN")+"/kubectl", append(strings.Fields(args), "--kubeconfig="+v.dir+"/kubeconfig",
		"--cache-dir="+v.dir+"/cache", "--server=https://"+v.api, "--tls-server-name=kubernetes", "--request-timeout=1m")...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), err
}

// kubectl repeats a command until it succeeds.
func (v *vm) kubectl(args string) string {
	v.t.Helper()
	return v.eventually("kubectl "+args, func() (string, error) { return v.tryKubectl(v.t.Context(), "", args) })
}

// scale needs the controllers, the scheduler and the kubelet to work.
func (v *vm) scale(pods int) {
	v.t.Helper()
	v.kubectl(fmt.Sprint("scale deployment/web --replicas=", pods))
	v.kubectl(fmt.Sprint("wait deployment/web --timeout=1m --for=jsonpath={.status.readyReplicas}=", pods))
}

const identity = `{{.metadata.name}},{{.metadata.uid}},{{.metadata.resourceVersion|println}}`

// duringWrites calls do while ConfigMaps are being created, and returns the acknowledged ones.
func (v *vm) duringWrites(pause time.Duration, do func()) (acknowledged []string) {
	v.t.Helper()
	const object = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"generateName":"w"}}`
	ctx, cancel := context.WithCancel(v.t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	busy := make(chan struct{})
	started := sync.OnceFunc(func() { close(busy) })
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(pause) {
			out, _ := v.tryKubectl(ctx, strings.Repeat(object, 5), "create --validate=false -f - -o go-template="+identity)
			if acknowledged = append(acknowledged, strings.Fields(out)...); len(acknowledged) >= 20 {
				started()
			}
		}
	})
	select {
	case <-busy:
	case <-time.After(patience):
		v.t.Fatal("the API accepts no writes")
	}
	do()
	cancel()
	writer.Wait()
	return acknowledged
}

// serves checks that the API has these ConfigMaps, with their UIDs and resource versions.
func (v *vm) serves(acknowledged []string) {
	v.t.Helper()
	v.kubectl("get --raw=/readyz")
	stored := v.kubectl(`get configmaps -o go-template={{range.items}}` + identity + `{{end}}`)
	for _, object := range acknowledged {
		if !strings.Contains(stored, object+"\n") {
			v.t.Errorf("%s was acknowledged and is lost", object)
		}
	}
	v.t.Logf("checked %d acknowledged objects", len(acknowledged))
}
