package config

import (
	"strings"
	"testing"
)

func TestContinuousBackupRefusesZero(t *testing.T) {
	for _, name := range []string{"--continuous-backup-retention", "--continuous-backup-interval", "--continuous-backup-lazy-interval"} {
		if _, err := parse([]string{"--continuous-backup=dir", name + "=0"}, nil); err == nil || !strings.HasPrefix(err.Error(), name+" cannot be 0") {
			t.Errorf("%s=0: %v", name, err)
		}
	}
}
