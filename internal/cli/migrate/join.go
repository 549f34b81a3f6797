package migrate

import (
	"errors"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/installed"
	"github.com/keelson-io/keelson/internal/cluster"
	"github.com/keelson-io/keelson/internal/cluster/join"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/migrate/switchover"
)

const joinHelp = `Join makes the keelson service on this machine a node of the cluster at these addresses, and
points k3s or kubeadm at it. It needs root, and the cluster's token in /etc/keelson/token. On a
new machine, run it before you install k3s or run kubeadm join.

Join prints its plan and asks before it changes anything. You can run it again at any time: it
does only what is missing. See docs/join.md.`

const joinExamples = `  # Add this machine, or replace the lost cp3 with it
  keelson join 10.0.0.1
  keelson join 10.0.0.1 --replace=cp3

  # On every node: start, grow or shrink a cluster, or continue at new addresses
  keelson join --new 10.0.0.1 10.0.0.2 10.0.0.3
  keelson join 10.1.0.1 10.1.0.2 10.1.0.3

  # Most or all machines are lost: continue from this one, or the backup
  keelson join --recover

  # Point Kubernetes at keelson again
  keelson join`

type joinOptions struct {
	join.Request
	from, identity, output string
	check                  string
	dryRun, yes            bool
	timeout                time.Duration
}

// joinReport is the JSON output.
type joinReport struct {
	Job     join.Job `json:"job"`
	PeerURL string   `json:"peer_url,omitempty"`
	Steps   []string `json:"steps"`
	Notes   []string `json:"notes"`
	Changed bool     `json:"changed"`
	Waiting bool     `json:"waiting"`
}

// JoinCommand returns keelson join.
func JoinCommand() *cobra.Command {
	var o joinOptions
	cmd := &cobra.Command{
		Use: "join [ADDRESS...]", Short: "Add, replace, move or recover this machine's node of a cluster", Long: joinHelp, Example: joinExamples,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: cobra.NoFileCompletions, RunE: o.run,
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.BoolVar(&o.New, "new", false, "make the cluster consist of exactly these nodes; if it is new, one of them may have data")
	f.StringSliceVar(&o.Replace, "replace", nil, "first remove the members with these `names`, which are gone for good")
	f.BoolVar(&o.Rejoin, "rejoin", false, "set this machine's data aside, unless it serves as a member, and take the cluster's")
	f.BoolVar(&o.Moved, "moved", false, "confirm that this machine has a member's original disk, and not a copy")
	f.BoolVar(&o.Recover, "recover", false, "if the majority is lost, continue alone: with this node's data, or else the newest backup")
	f.StringVar(&o.from, "from", "", "with --recover, the `backup` for a machine without data; by default, that of the settings")
	f.StringVar(&o.identity, cli.IdentityFlag, "", "with --recover, the `file` with the key of an encrypted backup")
	f.StringVar(&o.OwnURL, "address", "", "this machine's `address`; by default, the one from which it reaches the others")
	f.BoolVar(&o.dryRun, "dry-run", false, "run the checks and print the plan, but change nothing")
	f.BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	f.DurationVar(&o.timeout, "timeout", 5*time.Minute, "maximum `time` to wait for a component to stop or start")
	f.StringVar(&o.check, "check", "", "only fail if this `service` is about to add a control plane node whose keelson is empty; "+
		"the package runs this for kubelet, k3s and k0scontroller")
	cli.AddOutput(cmd, &o.output)
	return cmd
}

func (o *joinOptions) parse(args []string) (err error) {
	for _, word := range strings.Fields(strings.ReplaceAll(strings.Join(args, " "), ",", " ")) {
		url, err := join.PeerURL(word)
		if err != nil {
			return config.Usagef("%s", err)
		}
		o.PeerURLs = append(o.PeerURLs, url)
	}
	if o.OwnURL != "" {
		if o.OwnURL, err = join.PeerURL(o.OwnURL); err != nil {
			return config.Usagef("--address: %s", err)
		}
	}
	if o.identity != "" {
		o.RestoreArgs = append(o.RestoreArgs, "--"+cli.IdentityFlag+"="+o.identity)
	}
	if o.from != "" {
		o.RestoreArgs, o.Backup = append(o.RestoreArgs, "--", o.from), o.from
	}
	switch {
	case o.New && len(o.PeerURLs) < 2:
		return config.Usagef("--new needs the addresses of all nodes, such as: keelson join --new 10.0.0.1 10.0.0.2 10.0.0.3")
	case o.Recover && (o.New || o.Rejoin || len(o.Replace) > 0):
		return config.Usagef("--recover continues alone, so it does not go with --new, --rejoin or --replace")
	case o.Rejoin && o.Moved:
		return config.Usagef("--moved keeps this machine's data, and --rejoin sets it aside: use one of them")
	case o.RestoreArgs != nil && !o.Recover:
		return config.Usagef("--from and --%s need --recover", cli.IdentityFlag)
	case o.output == "json" && !o.yes && !o.dryRun:
		return config.Usagef("-o json cannot ask: add --yes or --dry-run")
	}
	return nil
}

func (o *joinOptions) run(cmd *cobra.Command, args []string) error {
	if err := o.parse(args); err != nil {
		return err
	}
	h := cli.HostOf(cmd.Context())
	if cmd.Flags().Changed("check") { // as any user, and without the lock, since a migration starts these services
		m := &switchover.Machine{Host: h, Root: h.Path(""), Exec: execute}
		return m.CheckNewNode(cmd.Context(), o.check)
	}
	if !h.OS().IsAdmin() {
		return errors.New("join stops and starts services: run it as root")
	}
	lock, err := lockMachine(h)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	j, err := o.plan(cmd)
	if err != nil {
		return advice.Hint(err, "\nNothing was changed.")
	}
	report := joinReport{Job: j.Job, PeerURL: j.OwnURL, Steps: []string{}, Notes: append([]string{}, j.Notes...), Waiting: j.Waiting}
	for _, step := range j.Steps {
		report.Steps = append(report.Steps, step.Text)
	}
	o.printPlan(cmd, report)
	report.Changed = len(j.Steps) > 0 && !o.dryRun
	if report.Changed {
		if err := o.carryOut(cmd, j); err != nil {
			return err
		}
	}
	if o.output == "json" {
		return cli.PrintJSON(cmd, report)
	}
	if report.Changed || len(j.Steps) == 0 {
		cli.Printf(cmd, "%s", j.Outcome())
	}
	if !report.Changed {
		cli.Printf(cmd, "Nothing was changed.")
	}
	return nil
}

func (o *joinOptions) plan(cmd *cobra.Command) (*join.Plan, error) {
	service, err := installed.Find(cli.HostOf(cmd.Context()).Files(), "")
	if err != nil {
		return nil, err
	}
	m, err := thisMachine(cmd, service, o.timeout)
	if err != nil {
		return nil, err
	}
	ctx := waiting.With(cmd.Context(), waiting.NewReporter(cmd.ErrOrStderr()))
	return join.New(ctx, m, o.Request, func(tokenFile string) join.Peers {
		return cluster.Visitor{Dir: m.DataDir, TokenFile: tokenFile, Host: m.Host}
	})
}

// say prints a line of the text output.
func (o *joinOptions) say(cmd *cobra.Command, format string, args ...any) {
	if o.output != "json" {
		cli.Printf(cmd, format, args...)
	}
}

func (o *joinOptions) printPlan(cmd *cobra.Command, report joinReport) {
	if len(report.Steps) > 0 {
		o.say(cmd, "The plan:")
	}
	for i, step := range report.Steps {
		o.say(cmd, "  %d. %s", i+1, strings.ReplaceAll(step, "\n", "\n       "))
	}
	for _, note := range report.Notes {
		o.say(cmd, "%s", note)
	}
}

func (o *joinOptions) carryOut(cmd *cobra.Command, j *join.Plan) error {
	if !o.yes && !cli.Confirm(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout(), "Continue?") {
		return errors.New("nothing was changed: answer y, or add --yes")
	}
	ctx, stop := cli.Interruptible(cmd)
	defer stop()
	cli.HostOf(ctx).Signals().Ignore(syscall.SIGPIPE) // a dropped ssh session must not leave the node stopped
	began := time.Now()
	err := j.Run(ctx, func(step string) {
		summary, _, _ := strings.Cut(step, ":\n")
		o.say(cmd, "%4.0f s  %s", time.Since(began).Seconds(), summary)
	})
	if err != nil && ctx.Err() == nil {
		return advice.Hint(err, "\nFix the cause, and run this command again.")
	}
	return advice.Hint(err, "\nTo continue, run this command again.")
}
