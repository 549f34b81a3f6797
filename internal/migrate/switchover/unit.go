package switchover

import (
	"context"
	"os"
	"strings"
)

const (
	hold         = "AssertPathExists=/run-keelson-migrate-again-to-finish"
	afterKeelson = "Wants=keelson.service\nAfter=keelson.service"
)

// unit is the systemd service that runs the whole control plane of k3s or k0s.
type unit struct {
	*Plan
	name string
}

func (u unit) dropIn() string { return "/etc/systemd/system/" + u.name + ".service.d/keelson.conf" }

// extend writes the drop-in file. systemd warns of private ones.
func (u unit) extend(lines string) error {
	if err := write(u.Root+u.dropIn(), "[Unit]\n"+lines+"\n"); err != nil {
		return err
	}
	return os.Chmod(u.Root+u.dropIn(), 0o644)
}

func (u unit) isHeld() bool {
	text, _ := os.ReadFile(u.Root + u.dropIn()) // without it, nothing holds the service
	return strings.Contains(string(text), hold)
}

// stop leaves the pods running, because the service has KillMode=process.
func (u unit) stop(ctx context.Context) error {
	if err := u.extend(hold); err != nil {
		return err
	}
	return u.Systemctl(ctx, "daemon-reload", "stop "+u.name)
}

// release starts the service. The drop-in file keeps these lines, if there are any.
func (u unit) release(ctx context.Context, lines string) (err error) {
	if lines != "" {
		err = u.extend(lines)
	} else {
		err = remove(u.Root + u.dropIn())
	}
	if err != nil {
		return err
	}
	if err := u.Systemctl(ctx, "daemon-reload", "start "+u.name); err != nil {
		return err
	}
	return u.awaitAPI(ctx)
}
