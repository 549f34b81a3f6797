package mysql

import "testing"

func TestIsReplicated(t *testing.T) {
	for _, c := range []struct {
		name, waitPoint, status, acknowledged, replicas, waiting string
		want                                                     bool
	}{
		{"after the timeout", "AFTER_COMMIT", "OFF", "0", "0", "0", true},
		{"idle", "AFTER_COMMIT", "ON", "5", "1", "0", true},
		{"a visible commit waits", "AFTER_COMMIT", "ON", "5", "1", "1", false},
		{"the replica left after the last commit", "AFTER_COMMIT", "ON", "5", "0", "0", true},
		{"an invisible commit waits", "AFTER_SYNC", "ON", "5", "0", "1", true},
		{"restarted without a replica", "AFTER_SYNC", "ON", "0", "0", "0", false},
		{"restarted with a replica", "AFTER_SYNC", "ON", "0", "1", "0", true},
		{"restarted with a stalled replica", "AFTER_SYNC", "ON", "0", "1", "1", false},
	} {
		for _, prefix := range []string{"rpl_semi_sync_master_", "rpl_semi_sync_source_"} {
			status := map[string]string{
				prefix + "status": c.status, prefix + "yes_tx": c.acknowledged,
				prefix + "clients": c.replicas, prefix + "wait_sessions": c.waiting,
			}
			if got := isReplicated(c.waitPoint, status); got != c.want {
				t.Errorf("%s: %t", c.name, got)
			}
		}
	}
}
