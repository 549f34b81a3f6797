package packages

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/internal/docspage"
)

// controller is a Debian with a k0s controller, and the commands of docs/kubernetes/k0s.md.
type controller struct {
	*debian
	t    *testing.T
	page *docspage.Page
	uids map[string]string // of the namespaces that the test has created
}

// TestK0sPage takes a controller through its life. It has no worker.
func TestK0sPage(t *testing.T) {
	tier.Scheduled(t, "k0s")
	programs := os.Getenv("KEELSON_K0S")
	if programs == "" {
		t.Fatal("set KEELSON_K0S to a directory with the program k0s")
	}
	for _, storage := range []string{"kine", "etcd"} {
		t.Run(storage, func(t *testing.T) {
			c := &controller{boot(t), t, docspage.Open(t, "docs/kubernetes/k0s.md"), map[string]string{}}
			c.installFiles(t)
			c.connect(t)
			command(t, "/", "cp", "-RL", programs+"/.", c.root+"/usr/local/bin")
			c.live(storage)
		})
	}
}

func (c *controller) live(storage string) {
	const (
		there, back      = "Move to keelson", "The way back"
		config, settings = "/etc/k0s/k0s.yaml", "spec: {telemetry: {enabled: false}, storage: {type: %s}}"
		install          = "k0s install controller --disable-components=konnectivity-server,autopilot,helm,metrics-server"
	)
	t := c.t
	c.shell(t, "mkdir /etc/k0s; echo 127.0.0.1 localhost $(hostname) >/etc/hosts")
	c.write(t, config, fmt.Sprintf(settings, storage))
	c.shell(t, install+" && k0s start")
	c.serves("installed")

	migrate := c.follow(there, "keelson migrate")
	c.serves("migrated")
	c.follow(there, "keelson status")
	if _, section, _ := strings.Cut(c.page.File(t, there), "\n"); !strings.Contains(c.read(t, config), section) {
		t.Errorf("the page differs from:\n%s", c.read(t, config))
	}
	original, switched := fmt.Sprintf(settings, storage), c.read(t, config)
	refuses := func(wrong, message string) { // as if k0sctl wrote the file
		c.write(t, config, wrong)
		c.shell(t, "! systemctl restart k0scontroller")
		c.logs(message)
	}
	refuses(original, "keelson has the cluster")
	c.shell(t, "rm -r /etc/systemd/system/k0scontroller.service.d && systemctl daemon-reload && systemctl restart k0scontroller")
	c.logs(map[string]string{"kine": "unable to open database file", "etcd": "member.*not a directory"}[storage] + ".*component=" + storage)
	c.shell(t, migrate)
	c.serves("repaired")
	c.follow(back, "keelson migrate --back")
	refuses(switched, "outdated")
	c.write(t, config, original)
	c.serves("returned")
	c.shell(t, migrate)
	c.follow("Back up", "keelson snapshot save", "(umask")

	c.shell(t, "systemctl stop k0scontroller keelson && k0s reset && rm -r /etc/k0s /var/lib/keelson* /var/backups/keelson /etc/systemd/system/k0s* && k0s install controller")
	c.follow("Restore", "systemctl stop", "tar", "keelson restore", "systemctl enable")
	refuses(original, "keelson has the cluster")
	c.write(t, config, switched)
	c.serves("restored")

	c.shell(t, "systemctl stop k0scontroller && k0s reset && "+install+" && ! systemctl start k0scontroller")
	c.logs("keelson still has a cluster")
	c.follow("Start over", "systemctl stop", "k0s reset", "keelson reset")
	c.shell(t, install)
	c.follow("Start over", "systemctl start")
	clear(c.uids)
	c.serves("installed") // fails if it exists
	c.shell(t, "keelson get namespace/installed")

	c.write(t, config, fmt.Sprintf(settings, "kine"))
	c.follow(back, "systemctl stop", "systemctl disable", "rm", "mkdir", "keelson export")
	c.serves("exported")
}

// follow runs commands of the page, answers their questions, and returns the last one.
func (c *controller) follow(section string, prefixes ...string) (line string) {
	c.t.Helper()
	for _, prefix := range prefixes {
		line = c.page.Take(c.t, section, prefix)
		if prefix == "keelson restore" || prefix == "keelson reset" || strings.HasPrefix(prefix, "keelson migrate") {
			line += " --yes"
		}
		c.shell(c.t, line)
	}
	return line
}

// serves checks that the API has all earlier namespaces, and adds one.
func (c *controller) serves(name string) {
	c.t.Helper()
	kubectl := func(args string) (string, error) {
		out, err := c.in("sh", "-lc", "k0s kubectl "+args+" -o jsonpath={.metadata.uid}").CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s: %w: %s", name, err, out)
		}
		return string(out), err
	}
	c.shell(c.t, "timeout 300 sh -c 'until env -u KUBECONFIG k0s kubectl get namespace kube-system; do sleep 3; done'")
	for earlier, want := range c.uids {
		if got, err := kubectl("get namespace " + earlier); got != want {
			c.t.Fatalf("%s: the namespace %s has changed: %v", name, earlier, err)
		}
	}
	uid, err := kubectl("create namespace " + name)
	testaid.Must(c.t, err)
	c.uids[name] = uid
	c.t.Log(name)
}

// logs waits for a line of k0s's latest start.
func (c *controller) logs(pattern string) {
	c.t.Helper()
	retry(c.t, pattern, func() error {
		log := c.output("sh", "-c", "journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID k0scontroller)")
		if !regexp.MustCompile(pattern).MatchString(log) {
			return errors.New(log)
		}
		return nil
	})
}
