package switchover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/pkg/etcddir"
)

const (
	k3sData       = "/var/lib/rancher/k3s/server/db"
	k3sKubeconfig = "/etc/rancher/k3s/k3s.yaml"
	k3sConfig     = "/etc/rancher/k3s/config.yaml"
	k3sDropIn     = k3sConfig + ".d/keelson.yaml"
	k3sUnit       = "/etc/systemd/system/k3s.service"
	k3sUnitDropIn = k3sUnit + ".d/keelson.conf"
	k3sHold       = "AssertPathExists=/run-keelson-migrate-again-to-finish"
)

// k3sCustom matches the flags, keys and variables that move k3s's files, or that compete with the
// drop-in file.
var k3sCustom = regexp.MustCompile(`(?m)^(?:[^#\n]*?[\s'"={,])?(` +
	`(?:--)?(?:datastore-\w+|etcd-servers[\w-]*|disable-etcd)|--(?:data-dir|config|server)|-[cds]|data-dir:|server:|` +
	`K3S_(?:DATASTORE_\w+|DATA_DIR|CONFIG_FILE|URL))(?:[\s'"=:]|$)`)

// k3sDefault matches such settings with their default values, which installers spell out.
var k3sDefault = regexp.MustCompile(`[\w-]+['"]?[ =:]+(""|''|['"]?(/var/lib/rancher/k3s/?|` + k3sConfig + `)(['"\s]|$))`)

// namesKeelson matches a setting that names keelson's socket.
var namesKeelson = regexp.MustCompile(`(?m)^[^#\n]*` + endpoint)

type k3s struct{ *Plan }

func (k k3s) inspect(ctx context.Context) error {
	if k.systemctl(ctx, "is-active k3s") != nil {
		return ErrLayout.Errorf("k3s does not run as the systemd service k3s")
	}
	// If etcd's log exists, k3s uses etcd, whatever its settings say.
	k.Old = k.Root + k3sData + "/etcd"
	if k.Etcd = exists(filepath.Join(k.Old, etcddir.Log)); !k.Etcd {
		k.Old = k.Root + k3sData + "/state.db"
	}
	return k.checkSettings(ctx)
}

// checkSettings checks that only the drop-in file decides which datastore k3s uses.
func (k k3s) checkSettings(ctx context.Context) error {
	unit, err := k.Exec(ctx, "systemctl", "show", "--property=ExecStart,Environment", "k3s")
	if err != nil {
		return err
	}
	settings := map[string]string{"k3s.service": unit}
	for _, pattern := range []string{k3sConfig, k3sConfig + ".d/*.y*ml", k3sUnit + ".env", "/etc/default/k3s", "/etc/sysconfig/k3s"} {
		files, _ := filepath.Glob(k.Root + pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			settings[file] = string(text)
		}
	}
	if k.OnKeelson {
		delete(settings, k.Root+k3sDropIn)
	}
	for file, text := range settings {
		if namesKeelson.MatchString(text) {
			return ErrEndpoint.Errorf("%s points k3s at keelson", file)
		}
		if found := k3sCustom.FindStringSubmatch(k3sDefault.ReplaceAllString(text, " $3")); found != nil {
			return ErrLayout.Errorf("%s sets %q, so k3s may not use its default datastore", file, found[1])
		}
	}
	return nil
}

func (k k3s) checkUnswitched(ctx context.Context) error {
	unit, _ := os.ReadFile(k.Root + k3sUnitDropIn) // without it, nothing holds k3s
	if strings.Contains(string(unit), k3sHold) {
		return nil
	}
	err := k.checkSettings(ctx)
	if errors.Is(err, ErrEndpoint) {
		return advice.Tag(err, ErrSwitched)
	}
	return err
}

// extendUnit writes a drop-in file for k3s.service. systemd warns of private ones.
func (k k3s) extendUnit(lines string) error {
	return errors.Join(write(k.Root+k3sUnitDropIn, "[Unit]\n"+lines+"\n"), os.Chmod(k.Root+k3sUnitDropIn, 0o644))
}

// stop leaves the pods running, because k3s's unit has KillMode=process.
func (k k3s) stop(ctx context.Context) error {
	if err := k.extendUnit(k3sHold); err != nil {
		return err
	}
	return k.systemctl(ctx, "daemon-reload", "stop k3s")
}

func (k k3s) start(ctx context.Context) (err error) {
	if k.OnKeelson {
		if err = write(k.Root+k3sDropIn, "# To undo this, run keelson migrate --back.\ndatastore-endpoint: "+endpoint+"\n"); err == nil {
			err = k.extendUnit("Wants=keelson.service\nAfter=keelson.service")
		}
	} else if err = remove(k.Root + k3sDropIn); err == nil {
		err = remove(k.Root + k3sUnitDropIn)
	}
	if err != nil {
		return err
	}
	if err := k.systemctl(ctx, "daemon-reload", "start k3s"); err != nil {
		return err
	}
	return k.awaitAPI(ctx)
}
