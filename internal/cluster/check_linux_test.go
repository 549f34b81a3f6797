package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestCheckCountsMembersThatJoined(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	all := newMachines(t, 2)
	a, b := all[0], all[1]
	a.cfg.Cluster.ClusterSize = 1
	a.join(a).start().serves().put("k")
	oneCluster("k", a, b.join(a).start())
	for _, m := range all {
		m.halt()
		r, err := datadir.Place(m.cfg.DataDir).Check(t.Context(), nil)
		testaid.Must(t, err)
		if notes := fmt.Sprint(r.Notes); !strings.Contains(notes, ", 2 members, ") {
			t.Errorf("%s: %s", m.ip, notes)
		}
	}
}

func TestCheckNamesALostDatabase(t *testing.T) {
	t.Parallel()
	m := newMachines(t, 1)[0]
	m.cfg.Cluster.ClusterSize = 1
	m.join(m).start().serves().halt()
	path := filepath.Join(m.cfg.DataDir, layout.Database)
	testaid.Must(t, os.Remove(path))
	_, err := datadir.Place(m.cfg.DataDir).Check(t.Context(), nil)
	if err == nil || !strings.HasPrefix(err.Error(), path+" is missing, ") {
		t.Errorf("Check: %v", err)
	}
}
