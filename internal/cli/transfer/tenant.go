package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/backup/savefile"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/migrate/tenant"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
)

const tenantHelp = `A tenant is a role with access to one prefix, and the users that hold it. These commands
work on one tenant of a running server, while the others continue. Connect as a user with
the role root. If a command is interrupted, run it again.`

const tenantExamples = `  keelson tenant create shop --quota-bytes=1GiB
  keelson tenant backup shop shop.db
  keelson tenant restore shop shop.db --force
  keelson tenant move shop --endpoints=https://10.0.0.5:2379 \
    --to=https://10.0.0.6:2379 --cacert=ca.crt --cert=root.crt --key=root.key`

// tenantName matches a name that is safe in a prefix and in a certificate.
var tenantName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// tenantCommand is one run of a subcommand of keelson tenant.
type tenantCommand struct {
	cmd    *cobra.Command
	access cli.AccessFlags
	server tenant.Server
	args   []string
	force  bool
	dryRun bool
	format string
}

func newTenant(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "tenant",
		Short:   "Create, back up, restore, move and delete the tenants of a shared server",
		Long:    tenantHelp,
		Example: tenantExamples,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return config.Usagef("unknown command %q: keelson tenant --help lists them", args[0])
			}
			return config.Usagef("name a command: keelson tenant create, list, backup, restore, move, resume or delete")
		},
	}
	add := func(use, short, force string, run func(*tenantCommand, context.Context) error) *tenantCommand {
		c := newTenantCommand(environ, use, short, force, run)
		cmd.AddCommand(c.cmd)
		return c
	}
	create := add("create NAME", "Create a tenant with its user, role and prefix, or change its quota",
		"take over existing keys under the prefix, or a deleted tenant's name", (*tenantCommand).create).cmd.Flags()
	create.String("prefix", "", "the tenant's key `prefix`, as in kube-apiserver's --etcd-prefix (default /NAME/)")
	create.Int64("quota-bytes", 0, "`bytes` that the tenant may store, history included; 0 means the server's --quota-user-bytes")
	list := add("list", "List the tenants", "", (*tenantCommand).list)
	list.cmd.Aliases = []string{"ls"}
	cli.AddOutput(list.cmd, &list.format)
	add("backup NAME FILE", "Save a tenant's keys, leases and settings as a snapshot", "replace an existing file", (*tenantCommand).backup)
	restore := add("restore NAME FILE", "Restore a tenant from its backup, or from a snapshot of a whole server", "replace the tenant's keys", (*tenantCommand).restore).cmd.Flags()
	restore.Int64("bump-revision", bump.Restore, "raise the revision to that of the backup plus this `number`, and at least to the Unix time in milliseconds, so that clients list again; automatic if the tenant is disabled or has no keys here, or the backup is ahead of the server")
	restore.String(cli.IdentityFlag, "", "`file` with the age private key of an encrypted snapshot")
	move := add("move NAME", "Move a tenant to another server", "", (*tenantCommand).move)
	move.cmd.Flags().String("to", "", "`URL` of the destination server")
	move.access.AddSecond(move.cmd.Flags())
	add("resume NAME", "Abandon an interrupted move or restore, or enable a disabled tenant", "even if the data is partly restored, or in use on another server", (*tenantCommand).resume)
	remove := add("delete NAME", "Delete a tenant with its keys, users and role", "delete a tenant that has keys", (*tenantCommand).remove)
	remove.cmd.Flags().BoolVar(&remove.dryRun, "dry-run", false, "check the deletion and count the keys, but change nothing")
	return cmd
}

func newTenantCommand(environ []string, use, short, force string, run func(*tenantCommand, context.Context) error) *tenantCommand {
	c := &tenantCommand{cmd: &cobra.Command{Use: use, Short: short}}
	f := c.cmd.Flags()
	c.access.AddWithEndpoints(f)
	c.cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault // a file
		}
		return cli.Completer(func(ctx context.Context, _ []string, _ string) []string { return c.names(ctx, environ) })(cmd, args, typed)
	}
	if force != "" {
		f.BoolVar(&c.force, "force", false, force)
	}
	c.cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if c.args = args; len(args) != strings.Count(use, " ") || len(args) > 0 && args[len(args)-1] == "" {
			return config.Usagef("usage: %s", cmd.UseLine())
		}
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		err := c.connect(ctx, environ)
		if err != nil {
			return err
		}
		if err = run(c, ctx); err != nil && ctx.Err() != nil {
			err = errors.New("interrupted: run the command again to complete it")
		}
		return errors.Join(err, c.server.Close())
	}
	return c
}

func (c *tenantCommand) connect(ctx context.Context, environ []string) (err error) {
	if err := c.access.Complete(c.cmd, environ); err != nil {
		return err
	}
	if err := c.access.FindEndpoints(ctx, c.cmd, cli.DefaultAddress); err != nil {
		return err
	}
	c.server.Client, err = c.access.Dial(ctx, cli.ServerLocation(strings.Join(c.access.Endpoints, ",")), false)
	return err
}

// names returns the tenants for a completion.
func (c *tenantCommand) names(ctx context.Context, environ []string) (names []string) {
	c.access.DialTimeout = cli.CompletionTimeout
	if !strings.Contains(c.cmd.Use, "NAME") || c.connect(ctx, environ) != nil {
		return nil
	}
	defer func() { _ = c.server.Close() }()
	all, _, _ := c.server.List(ctx) // without them, there is nothing to offer
	for _, t := range all {
		names = append(names, t.Name)
	}
	return names
}

// orForce adds advice to tenant.ErrHasKeys.
func orForce(err error, hint string) error {
	if errors.Is(err, tenant.ErrHasKeys) {
		return advice.Hint(err, "; %s", hint)
	}
	return err
}

// minTenantQuota catches a quota that was typed without its unit.
const minTenantQuota = 1 << 20

func (c *tenantCommand) create(ctx context.Context) error {
	name, f := c.args[0], c.cmd.Flags()
	if !tenantName.MatchString(name) || len(name) > 128 || name == "root" {
		return config.Usagef("%q cannot be the name of a tenant: use letters, digits, dots, dashes and underscores, and not root", name)
	}
	opt := tenant.CreateOptions{Prefix: f.Lookup("prefix").Value.String(), Force: c.force}
	if opt.Prefix != "" && !strings.HasPrefix(opt.Prefix, "/") {
		return config.Usagef("--prefix %s: begin it with a slash, as kube-apiserver does", opt.Prefix)
	}
	if quota, _ := f.GetInt64("quota-bytes"); f.Changed("quota-bytes") { // the flag exists
		if opt.Quota = &quota; quota != 0 && quota < minTenantQuota {
			return config.Usagef("--quota-bytes %d is too small: use at least 1MiB, or 0 for the server's default", quota)
		}
	}
	t, err := c.server.Create(ctx, name, opt)
	if err != nil {
		return orForce(err, "choose another prefix, or add --force to give these keys to the tenant")
	}
	cli.Printf(c.cmd, "tenant %s: prefix %s, quota %s", t.Name, t.Prefix, quotaText(t))
	c.warnIfDisabled(ctx, c.server)
	c.warnOfOtherRoles(ctx, c.server)
	status, err := c.server.AuthStatus(ctx)
	if err == nil && !status.Enabled {
		cli.Warnf(c.cmd, "authentication is off, so every client can use every key, and no quota applies")
	}
	return err
}

func (c *tenantCommand) warnIfDisabled(ctx context.Context, s tenant.Server) bool {
	disabled := s.Disabled(ctx, c.args[0])
	if disabled {
		cli.Warnf(c.cmd, "tenant %[1]s stays disabled at %[2]s: to enable it, run keelson tenant resume %[3]s there",
			c.args[0], s, shellquote.Word(c.args[0]))
	}
	return disabled
}

// warnOfOtherRoles does not refuse, because a role for viewers or backups may be intended.
func (c *tenantCommand) warnOfOtherRoles(ctx context.Context, s tenant.Server) {
	switch prefix, roles, err := s.OtherRoles(ctx, c.args[0]); {
	case len(roles) > 0:
		cli.Warnf(c.cmd, "other roles at %s can access keys under %s, whichever tenant has that prefix: %s. Unless that is intended, revoke or narrow their permissions",
			s, printable.Lines(prefix), printable.Lines(strings.Join(roles, ", ")))
	case err != nil && !errors.Is(err, tenant.ErrNotFound) && !errors.Is(err, tenant.ErrNoPrefix):
		cli.Warnf(c.cmd, "cannot check which other roles at %s can access the tenant's keys: %v", s, err)
	}
}

func quotaText(t *tenant.Tenant) string {
	if t.Quota == 0 {
		return "default"
	}
	return printable.Bytes(t.Quota)
}

func (c *tenantCommand) list(ctx context.Context) error {
	all, altered, err := c.server.List(ctx)
	if err != nil {
		return err
	}
	for _, name := range altered {
		cli.Warnf(c.cmd, "the role %s is not listed, and cannot be backed up or moved, because it has permissions other than its prefix: "+
			"revoke them, and grant them through a separate role", printable.Lines(name))
	}
	rows := []map[string]any{}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tPREFIX\tKEYS\tQUOTA\tSTATE")
	for _, t := range all {
		keys, err := c.server.Keys(ctx, t)
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", printable.Lines(t.Name), printable.Lines(t.Prefix), keys, quotaText(t), t.State())
		rows = append(rows, map[string]any{"name": t.Name, "prefix": t.Prefix, "keys": keys, "quotaBytes": t.Quota, "state": t.State()})
	}
	if c.format == "json" {
		return cli.PrintJSON(c.cmd, rows)
	}
	err = w.Flush()
	fmt.Fprint(c.cmd.OutOrStdout(), &table)
	return err
}

func (c *tenantCommand) backup(ctx context.Context) error {
	name, file := c.args[0], c.args[1]
	if strings.Contains(file, "://") {
		return config.Usagef("name a file, not a URL: %s", c.cmd.UseLine())
	}
	var count *copying.Tally
	size, err := savefile.Write(file, c.force, func(part *os.File) error {
		src, err := c.server.Backup(ctx, name, snapshot.Aside{Beside: filepath.Dir(file)})
		if err == nil {
			count, err = copying.WriteSnapshot(ctx, c.cmd, src, part, etcdfile.DefaultVersion, "saving")
		}
		return err
	})
	if err == nil {
		cli.Printf(c.cmd, "saved tenant %s to %s: %s, revision %d, %d keys", name, file, printable.Bytes(size), count.State.Revision, count.Keys)
	}
	return err
}

func (c *tenantCommand) restore(ctx context.Context) (err error) {
	by, _ := c.cmd.Flags().GetInt64("bump-revision") // the flag exists
	if by < 0 || by > rolemark.MaxRevision/2 {
		return config.Usagef("--bump-revision %d: use a number from 0 to %d", by, int64(rolemark.MaxRevision/2))
	}
	from, err := cli.ParseLocation(c.args[1])
	if err != nil {
		return err
	}
	if from.Kind != cli.KindFile && from.Kind != cli.KindS3 {
		return config.Usagef("%s is not a snapshot: name a file, or an object in S3", from)
	}
	src, err := c.access.Open(ctx, c.cmd, from, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	// Restores may have raised the tenant's last server. The clock orders them without a shared counter.
	by = max(by, bump.ByClock()-src.State().Revision)
	opt := tenant.RestoreOptions{Force: c.force, Bump: by, Relist: c.cmd.Flags().Changed("bump-revision")}
	opt.Granting = func(granted, withheld []string) {
		if len(granted) > 0 {
			cli.Warnf(c.cmd, "the restore gives the role %s to the users in the backup (%s): review them, because deleted users may be back. %s",
				c.args[0], printable.Lines(strings.Join(granted, ", ")), passwordAdvice(c.args[0]))
		}
		if len(withheld) > 0 {
			cli.Warnf(c.cmd, "the restore does not give the role %[1]s to %[2]s, whose access may have been revoked since the backup: "+
				"to give it, add the user if it is missing, and run etcdctl user grant-role USER %[3]s",
				c.args[0], printable.Lines(strings.Join(withheld, ", ")), shellquote.Word(c.args[0]))
		}
	}
	opt.Relisting = func(seen int64) {
		cli.Warnf(c.cmd, "clients that have seen a revision above %d on another server may miss changes: "+
			"if there are any, restore again with that revision in --bump-revision", seen)
	}
	opt.Revived = func(keys []string) {
		cli.Warnf(c.cmd, "purged values are current again, as in %s: change the objects that keelson status names, and purge them again",
			printable.Line(keys[0]))
	}
	opt.OverQuota = func(used, quota int64) {
		cli.Warnf(c.cmd, "tenant %[1]s uses at least %[2]s of its quota of %[3]s, so its writes may fail. Replaced keys count until the next compaction. "+
			"To raise the quota, run keelson tenant create %[4]s --quota-bytes=SIZE",
			c.args[0], printable.Bytes(used), printable.Bytes(quota), shellquote.Word(c.args[0]))
	}
	changes, err := c.server.Restore(ctx, c.args[0], src, opt)
	if err == nil {
		cli.Printf(c.cmd, "restored tenant %s from %s: %d keys written, %d deleted, %d unchanged", c.args[0], from, changes.Written, changes.Deleted, changes.Unchanged)
		c.warnIfDisabled(ctx, c.server)
		c.warnOfOtherRoles(ctx, c.server)
	}
	return orForce(err, "--force replaces them, so save them first with keelson tenant backup")
}

// passwordAdvice does not mention user passwd, which has no effect on a user without a password.
func passwordAdvice(role string) string {
	return "New users can log in only with a certificate. If one needs a password, delete the user, add it with a password, and grant it the role " + role
}

func (c *tenantCommand) move(ctx context.Context) (err error) {
	to := cli.ServerLocation(c.cmd.Flags().Lookup("to").Value.String()).Address
	if to == "" {
		return config.Usagef("--to is missing: name the destination server, such as https://10.0.0.6:2379")
	}
	c.access.TwoServers = true
	client, err := c.access.Dial(ctx, cli.Location{Kind: cli.KindServer, Address: to}, true)
	if err != nil {
		return fmt.Errorf("the destination, which takes --to-user or --to-cert: %w", err)
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	destination := tenant.Server{Client: client}
	if missing, _ := c.server.MissingUsers(ctx, c.args[0], destination); len(missing) > 0 { // Move explains a failure
		cli.Warnf(c.cmd, "a move copies no passwords, and the destination lacks these users: %s. %s", printable.Lines(strings.Join(missing, ", ")), passwordAdvice(c.args[0]))
	}
	c.warnOfOtherRoles(ctx, c.server)
	switch moved, err := c.server.Move(ctx, c.args[0], destination, snapshot.Aside{}); {
	case err != nil:
		return orForce(err, "if the copy at the destination is not needed, remove it there with keelson tenant delete")
	case moved:
		cli.Printf(c.cmd, "moved tenant %s to %s: point its clients there now", c.args[0], to)
	default:
		cli.Printf(c.cmd, "tenant %s is already at %s, and not at %s", c.args[0], to, c.server)
	}
	c.warnIfDisabled(ctx, destination)
	c.warnOfOtherRoles(ctx, destination)
	return nil
}

func (c *tenantCommand) resume(ctx context.Context) error {
	err := c.server.Resume(ctx, c.args[0], c.force)
	if err == nil && !c.warnIfDisabled(ctx, c.server) {
		cli.Printf(c.cmd, "tenant %s is active", c.args[0])
	}
	return err
}

func (c *tenantCommand) remove(ctx context.Context) error {
	c.warnOfOtherRoles(ctx, c.server) // afterwards, the prefix is unknown
	remove := c.server.Remove
	if c.dryRun {
		remove = c.server.CheckRemove
	}
	switch keys, err := remove(ctx, c.args[0], c.force); {
	case errors.Is(err, tenant.ErrNotFound):
		cli.Printf(c.cmd, "there is no tenant %s at %s: nothing was deleted", c.args[0], c.server)
	case err != nil:
		return orForce(err, "--force deletes them, so save them first with keelson tenant backup")
	case c.dryRun:
		cli.Printf(c.cmd, "would delete tenant %s and its %d keys; nothing was changed", c.args[0], keys)
	default:
		cli.Printf(c.cmd, "deleted tenant %s and its %d keys", c.args[0], keys)
	}
	return nil
}
