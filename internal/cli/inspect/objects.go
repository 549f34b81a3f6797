package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/archive"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/kine"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// objectFlags select the sources and the objects to read from them.
type objectFlags struct {
	access cli.AccessFlags

	from          []string
	namespace     string
	allNamespaces bool
	selector      string
	raw           bool
	prefix        string
	encryption    string
	showSecrets   bool
	storedOnly    bool // leave out the retained history and older backups

	window   continuous.Query // the part of a continuous backup that the command needs; zero: all
	timeline int64
	since    string

	arguments func() []string // returns the arguments of the command
	noticed   sync.Map        // the notices that were printed
	warn      func(string)    // prints a warning, unless it is among them
}

// isKey reports whether an argument names keys, not objects.
func (o *objectFlags) isKey(arg string) bool { return o.raw || strings.HasPrefix(arg, "/") }

// namedKeys returns the keys among the command's arguments.
func (o *objectFlags) namedKeys() (ranges []past.Range) {
	for _, arg := range o.arguments() {
		if o.isKey(arg) {
			ranges = append(ranges, keyTarget(arg).Range)
		}
	}
	return ranges
}

// defaultServer is the source if none is given.
const defaultServer = "http://127.0.0.1:2379"

// addSourceFlags adds the flags that select the sources.
func addSourceFlags(cmd *cobra.Command) *objectFlags {
	o := &objectFlags{access: cli.AccessFlags{WhileRunning: true, WithoutAuth: true, SkipHashCheck: true, Unpack: true}} // the command only reads
	f := cmd.Flags()
	f.SortFlags, o.arguments = false, f.Args
	o.warn = func(text string) {
		if _, printed := o.noticed.LoadOrStore(text, true); !printed {
			cli.Warnf(cmd, "%s", escape(text))
		}
	}
	f.StringArrayVar(&o.from, "from", nil, "`source` to read: a server, data directory, database, snapshot or continuous backup, or a directory of snapshots; several are read as one history; or KEELSON_FROM (default "+defaultServer+", or if nothing listens there, the service that keelson's packages install)")
	f.StringVar(&o.prefix, "etcd-prefix", "/registry", "`prefix` of kube-apiserver's keys; by default it is detected if /registry has no objects")
	f.StringVar(&o.encryption, "encryption-provider-config", "", "kube-apiserver's encryption configuration `file`")
	f.Int64Var(&o.timeline, "timeline", 0, "read only the timeline with this `number` from a continuous backup")
	f.String(cli.IdentityFlag, "", "`file` with the private keys of encrypted backups; or KEELSON_BACKUP_IDENTITY_FILE")
	o.access.Add(f)
	return o
}

// addObjectFlags also adds the flags that select objects.
func addObjectFlags(cmd *cobra.Command) *objectFlags {
	o := addSourceFlags(cmd)
	f := cmd.Flags()
	f.StringVarP(&o.namespace, "namespace", "n", "default", "the `namespace` of the objects")
	f.BoolVarP(&o.allNamespaces, "all-namespaces", "A", false, "look in all namespaces")
	f.StringVarP(&o.selector, "selector", "l", "", "only objects with these `labels`: app=web,tier!=cache,env in (a,b),!old")
	f.BoolVar(&o.raw, "raw", false, "treat all arguments as stored keys, not only those that begin with /; a key that ends with / or * selects all keys with that prefix")
	f.BoolVar(&o.showSecrets, "show-secrets", false, "print the values of Secrets")
	return o
}

// objectReader reads Kubernetes objects from one source, or from several joined ones.
type objectReader struct {
	past.Reader
	location    cli.Location
	from        []string // the sources as given on the command line
	joined      bool
	leftOut     []string    // the sources that could not be joined
	timelines   []*timeline // those of continuous backups that were read
	live        bool        // servers use the data: what exists there exists now
	flags       *objectFlags
	prefix      string // prefix of the keys, with a slash at its end
	keys        *object.Keys
	keysInvalid error // why kube-apiserver would refuse the file with the keys
	skipManaged bool  // managedFields are not needed
	labels      selector

	leaderWait time.Duration // how long to wait for a server's leader
	stale      bool          // a server had no leader
	notices    []string      // why the data may be stale or incomplete
	readable   []past.Range  // the keys that a server lets the user read; nil means all

	custom       []object.Resource
	customLoaded bool
	otherSide    *objectReader // of a diff; it may define more types

	unknownCount   int    // number of objects with fields that only a newer Kubernetes knows
	unknownExample string // one of them

	unmatched map[string]bool // keys whose labels could not be read for the selector
}

// open opens the sources that the flags name, or only the newest if history is false. The
// caller closes the result.
func (o *objectFlags) open(ctx context.Context, cmd *cobra.Command, environ []string, history bool) (*objectReader, error) {
	if err := o.access.Complete(cmd.Flags(), environ); err != nil {
		return nil, err
	}
	since, err := o.sinceTime()
	switch {
	case err != nil:
		return nil, err
	case !history:
		o.window = onlyNewest
	case !since.IsZero() && o.window == continuous.Query{}:
		o.window.Since.Time = since.Add(-time.Second) // a full copy from that second may hide changes
	}
	// A shell turns --from *.db into one source and further arguments. A key may also be a file's name, so this only warns.
	if i := slices.IndexFunc(cmd.Flags().Args(), isFile); i >= 0 && len(o.from) > 0 {
		cli.Warnf(cmd, "%s is a file, but is taken for a key or an object; to read several files, repeat --from, or name their directory", escape(cmd.Flags().Arg(i)))
	}
	from, err := o.sources(ctx, cmd, environ)
	if err != nil {
		return nil, err
	}
	return o.openSources(ctx, cmd, from, history)
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// openLocation opens one source.
func (o *objectFlags) openLocation(ctx context.Context, cmd *cobra.Command, from source, second bool) (*objectReader, error) {
	all, err := o.prepare(from.Location)
	if err != nil {
		return nil, err
	}
	all.Reader, err = all.openReader(ctx, cmd, from, second)
	if err != nil && len(o.from) == 0 && !errors.Is(err, remote.ErrNoLeader) {
		err = fmt.Errorf("%w; to read another server, a data directory or a backup, use --from", err)
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}

// prepare returns an objectReader whose Reader is not open yet.
func (o *objectFlags) prepare(at cli.Location) (*objectReader, error) {
	all := &objectReader{location: at, from: []string{at.String()}, flags: o, prefix: o.keyPrefix(), leaderWait: cli.ElectionWait}
	var err error
	if all.labels, err = parseSelector(o.selector); err != nil {
		return nil, err
	}
	if o.encryption != "" {
		file, err := os.ReadFile(o.encryption)
		if err != nil {
			return nil, config.Usagef("--encryption-provider-config: %s", err)
		}
		if all.keys, err = object.ReadKeys(file); err != nil {
			return nil, config.Usagef("%s: %s", o.encryption, err)
		}
		all.keysInvalid = validateEncryption(file)
	}
	return all, nil
}

// openReader opens the Reader of one source.
func (o *objectReader) openReader(ctx context.Context, cmd *cobra.Command, from source, second bool) (past.Reader, error) {
	if from.timeline != nil {
		return o.openTimeline(ctx, cmd, from)
	}
	at := from.Location
	if at.Kind == cli.KindServer {
		return o.openServer(ctx, cmd, at, second)
	}
	src, err := o.flags.access.Open(ctx, cmd, at, second)
	if errors.Is(err, eventlog.ErrLocked) || errors.Is(err, kine.ErrRunning) {
		err = fmt.Errorf("%w, or read the running server by its address, such as --from=%s", err, defaultServer)
	}
	if err != nil {
		return nil, err
	}
	o.live = o.live || src.State().InUse
	r := showProgress(cmd.ErrOrStderr(), at, src)
	if at.Kind != cli.KindData || o.flags.storedOnly {
		return r, nil
	}
	defer at.StartWait(ctx).End()
	return past.WithArchive(ctx, r, at.Data.History(), snapshot.Aside{})
}

// progressReader shows a progress bar, which ends before the command prints anything.
type progressReader struct {
	past.Reader
	begin func() *cli.Progress
	bar   *cli.Progress
}

func showProgress(w io.Writer, at cli.Location, src snapshot.Source) *progressReader {
	s := &progressReader{begin: func() *cli.Progress { return cli.StartProgress(w, "reading "+at.String(), src.State().Records) }}
	s.Reader = past.OfSource(src, snapshot.Aside{}, func(done snapshot.Progress) { s.bar.Report(done) })
	return s
}

// Live implements past.Reader. It calls fn when everything is read.
func (s *progressReader) Live(ctx context.Context, sel past.Selection, revision int64, fn func(*past.Version) error) error {
	s.bar = s.begin()
	defer s.bar.End()
	return s.Reader.Live(ctx, sel, revision, func(v *past.Version) error {
		s.bar.End()
		return fn(v)
	})
}

// Versions implements past.Reader. No command prints anything before Versions returns.
func (s *progressReader) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	s.bar = s.begin()
	defer s.bar.End()
	return s.Reader.Versions(ctx, sel, fn)
}

// readOnly wraps a command that changes nothing, so a signal may interrupt it at any time.
func readOnly(run func(ctx context.Context, cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		if out := cmd.OutOrStdout(); cli.IsTerminal(out) {
			cmd.SetOut(&terminal{out: out})
		}
		for _, name := range []string{"at", "to-at"} { // as from a shell variable that is not set
			if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
				cli.Warnf(cmd, "--%s is ignored, since it is empty", name)
			}
		}
		if all, _ := cmd.Flags().GetBool("all-namespaces"); all && cmd.Flags().Changed("namespace") { // false without such a flag
			cli.Warnf(cmd, "-n is ignored, since -A is set")
		}
		cli.NoteYesterday(cmd)
		switch err := run(ctx, cmd, args); {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return errors.New("interrupted")
		default:
			return escapedError{err}
		}
	}
}

// entry is a version of a key, with its object if it has one. Its values are valid only
// as long as those of the version.
type entry struct {
	past.Version
	key       string
	resource  object.Resource // without a Name if the key is not kube-apiserver's
	namespace string
	name      string
	object    object.Object // without Fields if there is none
	err       error         // why there is no object

	writtenBack bool // its managedFields are those of an earlier version; see managerHistory
}

// parseKey parses the key of a version.
func (o *objectReader) parseKey(v *past.Version) *entry {
	e := &entry{Version: *v, key: string(v.Key)}
	if rest, ok := strings.CutPrefix(e.key, o.prefix); ok {
		e.resource, e.namespace, e.name, _ = object.ParseKey(rest)
	}
	return e
}

// decodeEntry parses the key of a version and decodes its object.
func (o *objectReader) decodeEntry(v *past.Version) *entry {
	e := o.parseKey(v)
	if !v.Deleted {
		e.object, e.err = o.decode(e.key, v.Value, v.Revision)
	}
	return e
}

// decode decodes a value. It masks secrets, unless --show-secrets is set.
func (o *objectReader) decode(key string, value []byte, revision int64) (object.Object, error) {
	decoded, err := o.decodeUnmasked(key, value, revision)
	if o.masks(key, decoded) {
		decoded.Mask()
	} else if !o.flags.showSecrets {
		decoded.MaskSecrets() // in a List
	}
	if len(decoded.Unknown) > 0 {
		o.unknownCount++
		o.unknownExample = decoded.Unknown[0]
	}
	return decoded, err
}

// warnUnknownFields warns about fields from a newer Kubernetes. became says what happened to
// them.
func (o *objectReader) warnUnknownFields(cmd *cobra.Command, became string) {
	if o.unknownCount > 0 {
		cli.Warnf(cmd, "%d objects have fields that Kubernetes %s does not know, such as %s; they were %s", o.unknownCount, object.Kubernetes(), escape(o.unknownExample), became)
	}
}

// decodeUnmasked decodes a value without masking secrets, for comparisons. Its result must not
// be printed.
func (o *objectReader) decodeUnmasked(key string, value []byte, revision int64) (object.Object, error) {
	value, err := o.keys.Decrypt(key, value)
	if err != nil {
		return object.Object{}, err
	}
	decode := object.Decode
	if o.skipManaged {
		decode = object.DecodeShort
	}
	decoded, err := decode(value, revision)
	if err != nil && string(value) == archive.LostValue {
		return decoded, fmt.Errorf("%w: its value was damaged and is lost; a backup may have it", err)
	}
	if err != nil && !errors.Is(err, object.ErrUnsupported) && o.masks(key, decoded) {
		err = errHiddenSecret
	}
	return decoded, err
}

// title returns the object's name as kubectl get -o name prints it, or the key.
func (e *entry) title() string {
	if e.resource.Name == "" {
		return e.key
	}
	kind := strings.ToLower(cmp.Or(e.resource.Kind, e.object.Kind(), e.resource.Name)) // a damaged object may have any kind
	if e.resource.Group != "" {
		kind += "." + e.resource.Group
	}
	return kind + "/" + e.name
}

// target is the set of keys that an argument selects.
type target struct {
	past.Range
	match func(key []byte) bool // selects keys in the range; nil: all
	label string                // what an error names if nothing is found; empty: no error

	namespaced bool // it depends on --namespace
}

func (t target) matches(key []byte) bool { return t.Has(key) && (t.match == nil || t.match(key)) }

// targets are the targets of a command.
type targets []target

func (t targets) selection() past.Selection {
	s := past.Selection{}
	for _, one := range t {
		s.Ranges = append(s.Ranges, one.Range)
		if one.match != nil {
			s.Match = t.match
		}
	}
	return s
}

func (t targets) match(key []byte) bool {
	return slices.ContainsFunc(t, func(one target) bool { return one.matches(key) })
}

// without returns the targets that select none of the keys.
func (t targets) without(keys map[string]bool) targets {
	all := slices.Collect(maps.Keys(keys))
	return slices.DeleteFunc(slices.Clone(t), func(one target) bool {
		return slices.ContainsFunc(all, func(key string) bool { return one.matches([]byte(key)) })
	})
}

// single reports whether the target is one object or key.
func (t target) single() bool { return t.label != "" && t.match == nil }

func (t targets) single() bool { return len(t) == 1 && t[0].single() }

// namespaced reports whether any target depends on --namespace.
func (t targets) namespaced() bool {
	return slices.ContainsFunc(t, func(one target) bool { return one.namespaced })
}

// allKinds is the argument for all kinds.
const allKinds = "all"

// find parses arguments as kubectl does (TYPE, TYPE NAME…, TYPE,TYPE, TYPE/NAME…), and
// also keys.
func (o *objectReader) find(ctx context.Context, args []string) (targets, error) {
	var all targets
	for i, arg := range args {
		var err error
		var found []target
		kind, name, slash := strings.Cut(arg, "/")
		switch {
		case o.flags.isKey(arg):
			found = []target{keyTarget(arg)}
		case slash && (kind == "" || name == "" || strings.Contains(name, "/")):
			err = config.Usagef("%q is not the name of an object: write TYPE/NAME, or a key that begins with /, or use --raw", arg)
		case slash:
			found, err = o.kindTargets(ctx, kind, name)
		case i > 0 && arg == "": // an unset variable must not select all objects
			err = config.Usagef("the name of an object is empty")
		case i > 0 && strings.Contains(args[0], "/"):
			err = config.Usagef("%q is not the name of an object: write TYPE/NAME for each object", arg)
		case i > 0:
			found, err = o.kindTargets(ctx, args[0], arg)
		case len(args) == 1:
			found, err = o.kindTargets(ctx, arg, "")
		}
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// keyTarget returns the target for a plain key.
func keyTarget(key string) target {
	if begin, ok := strings.CutSuffix(key, "*"); ok || key == "" || strings.HasSuffix(key, "/") {
		return target{Range: past.Prefix(begin)}
	}
	return target{Range: past.Key(key), label: fmt.Sprintf("key %q", key)}
}

// kindTargets returns the targets for all objects of some kinds or, with a name, for one
// object of each kind.
func (o *objectReader) kindTargets(ctx context.Context, kinds, name string) (found []target, err error) {
	for kind := range strings.SplitSeq(kinds, ",") {
		if kind == allKinds && name == "" {
			found = append(append(found, o.allTarget()), o.secondPrefix()...)
			continue
		}
		r, err := o.resource(ctx, kind)
		if err != nil {
			return nil, err
		}
		rivals, err := o.rivals(ctx, kind, r)
		if err != nil {
			return nil, err
		}
		o.warnAmbiguous(kind, r, rivals)
		found = append(found, o.resourceTarget(r, name))
	}
	return found, nil
}

// allTarget returns the target for all objects of the namespace, or with
// --all-namespaces for all objects.
func (o *objectReader) allTarget() target {
	t := target{Range: past.Prefix(o.prefix), namespaced: !o.flags.allNamespaces}
	if !o.flags.allNamespaces {
		t.match = func(key []byte) bool {
			_, namespace, _, ok := object.ParseKey(strings.TrimPrefix(string(key), o.prefix))
			return ok && namespace == o.flags.namespace
		}
	}
	return t
}

func (o *objectReader) resourceTarget(r object.Resource, name string) target {
	within, called := o.prefix+r.Prefix+"/", r.Name
	if r.Group != "" {
		called += "." + r.Group
	}
	switch {
	case name == "" && (o.flags.allNamespaces || !r.Namespaced):
		return target{Range: past.Prefix(within)}
	case name == "":
		return target{Range: past.Prefix(within + o.flags.namespace + "/"), namespaced: true}
	case !r.Namespaced:
		return target{Range: past.Key(within + name), label: fmt.Sprintf("%s %q", called, name)}
	case o.flags.allNamespaces:
		return target{
			Range: past.Prefix(within), label: fmt.Sprintf("%s %q in any namespace", called, name),
			match: func(key []byte) bool { return strings.HasSuffix(string(key), "/"+name) },
		}
	}
	return target{
		Range: past.Key(within + o.flags.namespace + "/" + name), namespaced: true,
		label: fmt.Sprintf("%s %q in the namespace %s", called, name, o.flags.namespace),
	}
}
