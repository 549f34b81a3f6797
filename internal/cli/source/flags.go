// Package source opens what --from names for the commands that read Kubernetes objects: servers,
// data directories, databases and backups, alone or joined into one history.
package source

import (
	"context"
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/query"
)

var escape = printable.Line

// Flags select the sources and the objects to read from them.
type Flags struct {
	query.Options
	Access     cli.AccessFlags
	From       []string
	Since      string
	Encryption string // the name of kube-apiserver's encryption configuration
	StoredOnly bool   // leave out the retained history and older backups

	cmd      *cobra.Command
	environ  []string
	selector string
	prefix   string
	timeline int64
	state    state
	window   continuous.Query // the part of a continuous backup that the command needs; zero: all
	searched bool             // the server's retained history lacks the object, so a join need not copy it
	servers  map[string]bool  // the sources that are servers, even without a scheme
	settings *cli.DataFlags   // of the server, until they are read
	adopted  *cli.DataFlags   // the same, if they apply to the sources
	noticed  sync.Map         // the notices that were printed

	auditFiles []string
	audit      *audit.Log // set by Open
	adoption   sync.Once
}

const defaultSource = "(default: the keelson on this machine, or the datastore of this kubeadm, k3s or k0s node)"

// AddFlags adds the flags that select the sources.
func AddFlags(cmd *cobra.Command, environ []string) *Flags {
	o := &Flags{cmd: cmd, environ: environ, servers: make(map[string]bool)}
	o.Access = cli.AccessFlags{WhileRunning: true, WithoutAuth: true, SkipHashCheck: true, Unpack: true} // the command only reads
	f := cmd.Flags()
	f.SortFlags = false
	f.StringArrayVar(&o.From, "from", nil, "`source` to read: a server, data directory, database, snapshot or continuous backup, "+
		"or a directory of snapshots; several are read as one history; or KEELSON_FROM "+defaultSource)
	f.Func("endpoints", "--from for the client `URLs` of a server; or ETCDCTL_ENDPOINTS", func(text string) error {
		if text == "" {
			return errors.New("name a server's client URL")
		}
		address := cli.ServerLocation(text).Address
		o.servers[address] = true
		return f.Set("from", address)
	})
	f.StringVar(&o.prefix, "etcd-prefix", "/registry", "`prefix` of kube-apiserver's keys; by default it is detected if /registry has no objects")
	f.StringVar(&o.Encryption, "encryption-provider-config", "", "kube-apiserver's encryption configuration `file` (default this node's)")
	f.Int64Var(&o.timeline, "timeline", 0, "read only the timeline with this `number` from a continuous backup")
	f.String(cli.IdentityFlag, "", "`file` with the private keys of encrypted backups; or KEELSON_BACKUP_IDENTITY_FILE")
	o.Access.Add(f)
	cli.SourceFlags.Add(f, "from", "endpoints", "etcd-prefix", "encryption-provider-config", "timeline", cli.IdentityFlag)
	return o
}

// AddObjectFlags also adds the flags that select objects.
func AddObjectFlags(cmd *cobra.Command, environ []string) *Flags {
	o := AddFlags(cmd, environ)
	f := cmd.Flags()
	f.StringVarP(&o.Namespace, "namespace", "n", "default", "the `namespace` of the objects")
	f.BoolVarP(&o.AllNamespaces, "all-namespaces", "A", false, "look in all namespaces")
	f.StringVarP(&o.selector, "selector", "l", "", "only objects with these `labels`: app=web,tier!=cache,env in (a,b),!old")
	f.BoolVar(&o.Raw, "raw", false, "treat all arguments as stored keys, not only those that begin with /; "+
		"a key that ends with / or * selects all keys with that prefix")
	f.BoolVar(&o.ShowSecrets, "show-secrets", false, "print the values of Secrets")
	cli.ObjectFlags.Add(f, "namespace", "all-namespaces", "selector", "raw", "show-secrets")
	cli.CompleteFlag(cmd, "namespace", o.CompleteNamespace)
	cmd.ValidArgsFunction = cli.Completer(o.CompleteObject)
	return o
}

// AddServerFlags is AddObjectFlags for a command that changes a running server, and reads no values.
func AddServerFlags(cmd *cobra.Command, environ []string) *Flags {
	o := AddObjectFlags(cmd, environ)
	cmd.Flags().Lookup("from").Usage = "client `URL` of a server; or KEELSON_FROM " + defaultSource
	for _, name := range []string{"encryption-provider-config", "timeline", cli.IdentityFlag, "selector", "show-secrets"} {
		cmd.Flags().Lookup(name).Hidden = true
	}
	return o
}

// CheckNamespace refuses what a command that only reads would tolerate. An unset shell variable must not redirect a change.
func (o *Flags) CheckNamespace() error {
	switch {
	case strings.TrimSpace(o.Namespace) == "":
		return config.Usagef("--namespace is empty")
	case o.AllNamespaces && o.cmd.Flags().Changed("namespace"):
		return config.Usagef("use either -n or -A")
	}
	return nil
}

// DefaultToAllNamespaces acts as -A, unless -n is given.
func (o *Flags) DefaultToAllNamespaces() {
	if !o.cmd.Flags().Changed("namespace") {
		_ = o.cmd.Flags().Set("all-namespaces", "true") // AddObjectFlags has added it
	}
}

// OpenServer is Open for AddServerFlags. Closing the Reader closes the Session.
func (o *Flags) OpenServer(ctx context.Context) (*Reader, *Session, error) {
	if o.cmd.Flags().Changed("selector") {
		return nil, nil, config.Usagef("%s does not select by labels: name the objects", o.cmd.Name())
	}
	if err := o.CheckNamespace(); err != nil {
		return nil, nil, err
	}
	if err := o.Access.Complete(o.cmd, o.environ); err != nil {
		return nil, nil, err
	}
	from, err := o.sources(o.withBucket(ctx))
	if err != nil {
		return nil, nil, err
	}
	if len(from) != 1 || from[0].Kind != cli.KindServer {
		return nil, nil, config.Usagef("%s needs a running server: give --from once, with its client URL", o.cmd.Name())
	}
	r, err := o.openSources(ctx, from, true)
	if err != nil {
		return nil, nil, err
	}
	return r, r.session, nil
}

// AddSinceFlag adds --since to a command that would otherwise fetch a whole continuous backup.
func (o *Flags) AddSinceFlag() {
	o.cmd.Flags().StringVar(&o.Since, "since", "", "fetch a continuous backup only from the last full copy before this `time`: "+cli.TimeFormats)
}

// namedKeys returns the keys among the command's arguments.
func (o *Flags) namedKeys() (ranges []past.Range) {
	for _, arg := range o.cmd.Flags().Args() {
		if o.IsKey(arg) {
			ranges = append(ranges, query.KeyTarget(arg).Range)
		}
	}
	return ranges
}

// keyPrefix returns the prefix of kube-apiserver's keys as kube-apiserver reads the flag: with a
// slash at both ends.
func (o *Flags) keyPrefix() string {
	return strings.TrimSuffix(path.Join("/", o.prefix), "/") + "/"
}

// Open opens the sources that the flags name, or only the newest if history is false. The
// caller closes the result.
func (o *Flags) Open(ctx context.Context, history bool) (*Reader, error) {
	if err := o.Access.Complete(o.cmd, o.environ); err != nil {
		return nil, err
	}
	o.adoption.Do(o.adoptAPIFiles)
	if err := o.openAudit(); err != nil {
		return nil, err
	}
	since, err := o.SinceTime()
	switch {
	case err != nil:
		return nil, err
	case !history:
		o.window = onlyNewest
	case !since.IsZero() && o.window == continuous.Query{}:
		o.window.Since.Time = since.Add(-time.Second) // a full copy from that second may hide changes
	}
	// A shell turns --from *.db into one source and further arguments. A key may also be a file's name, so this only warns.
	if i := slices.IndexFunc(o.cmd.Flags().Args(), isFile); i >= 0 && len(o.auditFiles) > 0 {
		cli.Warnf(o.cmd, "%s is a file, but is taken for a key or an object; write a pattern after an equals sign, as in --audit-log=audit*",
			escape(o.cmd.Flags().Arg(i)))
	} else if i >= 0 && len(o.From) > 0 {
		cli.Warnf(o.cmd, "%s is a file, but is taken for a key or an object; to read several files, repeat --from, or name their directory",
			escape(o.cmd.Flags().Arg(i)))
	}
	ctx = o.withBucket(ctx)
	from, err := o.sources(ctx)
	if err != nil {
		return nil, err
	}
	return o.openSources(ctx, from, history)
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// OpenLocation opens the newest state at a location, instead of the sources that the flags name.
func (o *Flags) OpenLocation(ctx context.Context, at cli.Location) (*Reader, error) {
	return o.openSources(ctx, []part{{Location: at}}, false)
}

// once prints a notice with say, unless the command has already printed it.
func (o *Flags) once(say func(cli.Caller, string, ...any), text string) {
	if _, printed := o.noticed.LoadOrStore(text, true); !printed {
		say(o.cmd, "%s", text)
	}
}

// usage turns an invalid argument into a usage error.
func usage(err error) error {
	if errors.Is(err, query.ErrArgument) {
		return config.Usagef("%s", err)
	}
	return err
}

// CheckOperation checks --operation, which needs no namespace.
func (o *Flags) CheckOperation(revision int64) error {
	if !o.cmd.Flags().Changed("operation") {
		return nil
	}
	if revision < 2 {
		return config.Usagef("--operation=%d: use a revision that keelson log --operations lists", revision)
	}
	o.DefaultToAllNamespaces()
	return nil
}

// NamespaceHint ends the message about an empty result, if the user may have forgotten the namespace.
func NamespaceHint(cmd *cobra.Command, what query.Targets) string {
	if !what.Namespaced() || cmd.Flags().Changed("namespace") {
		return ""
	}
	return "; to search namespaces other than default, use -n or -A"
}
