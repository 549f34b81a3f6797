package source

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/userpath"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
)

// AuditFlag names kube-apiserver's audit logs.
const AuditFlag = "audit-log"

// AddAuditFlag lets a command name the users behind changes.
func (o *Flags) AddAuditFlag() {
	o.cmd.Flags().StringSliceVar(&o.auditFiles, AuditFlag, nil,
		"name the users from these audit logs of kube-apiserver: `files`, whose rotated files are read too, directories or patterns; "+
			"or none (default the log of this node's kube-apiserver)")
}

func (o *Flags) openAudit() (err error) {
	if !o.cmd.Flags().Changed(AuditFlag) || o.audit != nil || slices.Equal(o.auditFiles, []string{"none"}) {
		return nil
	}
	var patterns []string
	for _, name := range o.auditFiles {
		pattern, _, err := userpath.Expand(strings.TrimSpace(name), o.environ)
		if err != nil {
			return config.Usagef("--%s: %s", AuditFlag, err)
		}
		if pattern != "" {
			patterns = append(patterns, pattern)
		}
	}
	if len(patterns) == 0 {
		return config.Usagef("--%s is empty", AuditFlag)
	}
	if o.audit, err = audit.Open(patterns, o.warnOnce); err != nil {
		return config.Usagef("--%s: %s", AuditFlag, err)
	}
	return nil
}

// WarnOfAudit says so if the audit log has explained none of the changes that were read.
func (o *Flags) WarnOfAudit() {
	if o.audit != nil && o.audit.Fruitless() {
		o.once(cli.Warnf, "the audit log matches none of these changes; check that it covers the period and all API servers (docs/audit.md)")
	}
}

// WritersHelp ends the help of --by.
const WritersHelp = ", as in the column BY of keelson log; kubectl stands for all its commands, " +
	"and without --audit-log, deletions are by unknown"
