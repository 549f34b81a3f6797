package mysql

import (
	"slices"
	"strings"
	"testing"
)

func TestSemiSyncWithoutWait(t *testing.T) {
	for enabled, wait := range map[string]string{
		"rpl_semi_sync_master_enabled": "rpl_semi_sync_master_wait_no_slave",
		"rpl_semi_sync_source_enabled": "rpl_semi_sync_source_wait_no_replica",
	} {
		got := risks(map[string]string{enabled: "1", wait: "0"})
		if len(got) != 1 || !strings.HasSuffix(got[0], "SET GLOBAL "+wait+" = ON") || !slices.Contains(watched, wait) {
			t.Errorf("%s=OFF: got %q", wait, got)
		}
		if got := slices.Concat(risks(map[string]string{enabled: "1", wait: "1"}), risks(map[string]string{enabled: "0", wait: "0"})); len(got) > 0 {
			t.Errorf("%s: got %q", wait, got)
		}
	}
}
