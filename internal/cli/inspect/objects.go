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

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/kine"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// objectFlags select a place and the objects to read from it.
type objectFlags struct {
	access cli.AccessFlags

	from       []string
	namespace  string
	everywhere bool
	selector   string
	raw        bool
	prefix     string
	encryption string
	secrets    bool

	arguments func() []string // of the command
	noticed   sync.Map        // the notices that were printed
}

// keyPrefix returns the prefix of kube-apiserver's keys, with a slash at its end.
func (o *objectFlags) keyPrefix() string { return strings.TrimSuffix(o.prefix, "/") + "/" }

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

// defaultServer is read if no place is given.
const defaultServer = "http://127.0.0.1:2379"

// addPlaceFlags adds the flags that select the place.
func addPlaceFlags(cmd *cobra.Command) *objectFlags {
	o := &objectFlags{access: cli.AccessFlags{WhileRunning: true, WithoutAuth: true, SkipHashCheck: true}} // the command only reads
	f := cmd.Flags()
	f.SortFlags, o.arguments = false, f.Args
	f.StringArrayVar(&o.from, "from", nil, "`place` to read: a server, data directory, database or backup, or a directory of backups; several are read as one history; or KEELSON_FROM (default "+defaultServer+", or if nothing listens there, the service that keelson's packages install)")
	f.StringVar(&o.prefix, "etcd-prefix", "/registry", "`prefix` of kube-apiserver's keys")
	f.StringVar(&o.encryption, "encryption-provider-config", "", "kube-apiserver's `file` with its encryption keys")
	o.access.Add(f)
	return o
}

// addObjectFlags also adds the flags that select objects.
func addObjectFlags(cmd *cobra.Command) *objectFlags {
	o := addPlaceFlags(cmd)
	f := cmd.Flags()
	f.StringVarP(&o.namespace, "namespace", "n", "default", "the `namespace` of the objects")
	f.BoolVarP(&o.everywhere, "all-namespaces", "A", false, "look in all namespaces")
	f.StringVarP(&o.selector, "selector", "l", "", "only objects with these `labels`: app=web,tier!=cache,env in (a,b),!old")
	f.BoolVar(&o.raw, "raw", false, "treat all arguments as stored keys, not only those that begin with /; a key that ends with / or * selects all keys with that prefix")
	f.BoolVar(&o.secrets, "show-secrets", false, "print the values of Secrets")
	return o
}

// objects gives access to the objects of a place, or of several places that were joined.
type objects struct {
	past.Reader
	at     cli.Location
	from   []string // the places as given on the command line
	joined bool
	live   bool // servers use the data: what exists there exists now
	flags  *objectFlags
	prefix string // prefix of the keys, with a slash at its end
	keys   *object.Keys
	short  bool // managedFields are not needed
	labels selector

	patience time.Duration // how long to wait for a server's leader
	stale    bool          // a server had none
	notices  []string      // why the data may be stale or incomplete

	custom []object.Resource
	asked  bool // custom was read

	newer int    // number of objects with fields that only a newer Kubernetes knows
	field string // one of them
}

// open opens the places in the flags. The command closes them. Without history, only the
// newest place is read.
func (o *objectFlags) open(ctx context.Context, cmd *cobra.Command, environ []string, history bool) (*objects, error) {
	if err := o.access.Complete(cmd.Flags(), environ); err != nil {
		return nil, err
	}
	from, err := o.origins(ctx, cmd, environ)
	if err != nil {
		return nil, err
	}
	return o.openOrigins(ctx, cmd, from, history)
}

// openPlace opens one place.
func (o *objectFlags) openPlace(ctx context.Context, cmd *cobra.Command, at cli.Location, second bool) (*objects, error) {
	all, err := o.prepare(at)
	if err != nil {
		return nil, err
	}
	all.Reader, err = all.openReader(ctx, cmd, at, second)
	if err != nil && len(o.from) == 0 && !errors.Is(err, remote.ErrNoLeader) {
		err = fmt.Errorf("%w; to read another server, a data directory or a backup, use --from", err)
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}

// prepare returns the objects of a place that is not open yet.
func (o *objectFlags) prepare(at cli.Location) (*objects, error) {
	all := &objects{at: at, from: []string{at.String()}, flags: o, prefix: o.keyPrefix(), patience: cli.ElectionWait}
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
	}
	return all, nil
}

// openReader opens one of the places.
func (o *objects) openReader(ctx context.Context, cmd *cobra.Command, at cli.Location, second bool) (past.Reader, error) {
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
	if at.Kind != cli.KindData {
		return r, nil
	}
	defer at.StartWait(ctx).End()
	return past.WithArchive(ctx, r, at.Data.History(), snapshot.Aside{})
}

// sourceReader shows a progress bar, which ends before the command prints anything.
type sourceReader struct {
	past.Reader
	begin func() *cli.Progress
	bar   *cli.Progress
}

func showProgress(w io.Writer, at cli.Location, src snapshot.Source) *sourceReader {
	s := &sourceReader{begin: func() *cli.Progress { return cli.StartProgress(w, "reading "+at.String(), src.State().Records) }}
	s.Reader = past.OfSource(src, snapshot.Aside{}, func(done snapshot.Progress) { s.bar.Report(done) })
	return s
}

// Live implements past.Reader. It calls fn when everything is read.
func (s *sourceReader) Live(ctx context.Context, sel past.Selection, revision int64, fn func(*past.Version) error) error {
	s.bar = s.begin()
	defer s.bar.End()
	return s.Reader.Live(ctx, sel, revision, func(v *past.Version) error {
		s.bar.End()
		return fn(v)
	})
}

// Versions implements past.Reader. No command prints anything before Versions returns.
func (s *sourceReader) Versions(ctx context.Context, sel past.Selection, fn func(*past.Version) error) error {
	s.bar = s.begin()
	defer s.bar.End()
	return s.Reader.Versions(ctx, sel, fn)
}

// looks runs a command that only reads, so a signal may interrupt it at any time.
func looks(run func(ctx context.Context, cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ctx, stop := cli.Interruptible(cmd)
		defer stop()
		err := run(ctx, cmd, args)
		if err != nil && ctx.Err() != nil {
			return errors.New("interrupted")
		}
		return err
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
}

// named parses the key of a version.
func (o *objects) named(v *past.Version) *entry {
	e := &entry{Version: *v, key: string(v.Key)}
	if rest, ok := strings.CutPrefix(e.key, o.prefix); ok {
		e.resource, e.namespace, e.name, _ = object.ParseKey(rest)
	}
	return e
}

// entryOf parses the key of a version and decodes its object.
func (o *objects) entryOf(v *past.Version) *entry {
	e := o.named(v)
	if !v.Deleted {
		e.object, e.err = o.decode(e.key, v.Value, v.Revision)
	}
	return e
}

// decode decodes a value. It masks secrets, unless --show-secrets is set.
func (o *objects) decode(key string, value []byte, revision int64) (object.Object, error) {
	decoded, err := o.unmasked(key, value, revision)
	if err == nil && !o.flags.secrets {
		decoded.MaskSecrets()
	}
	if len(decoded.Unknown) > 0 {
		o.newer++
		o.field = decoded.Unknown[0]
	}
	return decoded, err
}

// warnOfNewer warns about fields that this version does not know. became says what
// happened to them.
func (o *objects) warnOfNewer(cmd *cobra.Command, became string) {
	if o.newer > 0 {
		cli.Warnf(cmd, "%d objects have fields that Kubernetes %s does not know, such as %s; they were %s", o.newer, object.Kubernetes(), escape(o.field), became)
	}
}

// unmasked decodes a value without masking secrets, for comparisons. Its result must not
// be printed.
func (o *objects) unmasked(key string, value []byte, revision int64) (object.Object, error) {
	value, err := o.keys.Decrypt(key, value)
	if err != nil {
		return object.Object{}, err
	}
	if o.short {
		return object.DecodeShort(value, revision)
	}
	return object.Decode(value, revision)
}

// title returns the object's name as kubectl get -o name prints it, or the key.
func (e *entry) title() string {
	if e.resource.Name == "" {
		return e.key
	}
	kind := cmp.Or(strings.ToLower(e.object.Kind()), strings.ToLower(e.resource.Kind), e.resource.Name)
	if e.resource.Group != "" {
		kind += "." + e.resource.Group
	}
	return kind + "/" + e.name
}

// target is the meaning of an argument.
type target struct {
	past.Range
	match func(key []byte) bool // selects keys in the range; nil: all
	named string                // what an error names if nothing is found; empty: no error
}

func (t target) takes(key []byte) bool { return t.Has(key) && (t.match == nil || t.match(key)) }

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
	return slices.ContainsFunc(t, func(one target) bool { return one.takes(key) })
}

// without returns the targets that select none of the keys.
func (t targets) without(keys map[string]bool) targets {
	all := slices.Collect(maps.Keys(keys))
	return slices.DeleteFunc(slices.Clone(t), func(one target) bool {
		return slices.ContainsFunc(all, func(key string) bool { return one.takes([]byte(key)) })
	})
}

// single reports whether the target is one object or key.
func (t target) single() bool { return t.named != "" && t.match == nil }

func (t targets) single() bool { return len(t) == 1 && t[0].single() }

// everything is the argument for all kinds.
const everything = "all"

// find parses arguments as kubectl does (TYPE, TYPE NAME…, TYPE,TYPE, TYPE/NAME…), and
// also keys.
func (o *objects) find(ctx context.Context, args []string) (targets, error) {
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
			found, err = o.ofKinds(ctx, kind, name)
		case i > 0 && strings.Contains(args[0], "/"):
			err = config.Usagef("%q is not the name of an object: write TYPE/NAME for each object", arg)
		case i > 0:
			found, err = o.ofKinds(ctx, args[0], arg)
		case len(args) == 1:
			found, err = o.ofKinds(ctx, arg, "")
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
	return target{Range: past.Key(key), named: fmt.Sprintf("key %q", key)}
}

// ofKinds returns the targets for all objects of some kinds or, with a name, for one
// object of each kind.
func (o *objects) ofKinds(ctx context.Context, kinds, name string) (found []target, err error) {
	for kind := range strings.SplitSeq(kinds, ",") {
		if kind == everything && name == "" {
			found = append(found, o.everything())
			continue
		}
		r, err := o.resource(ctx, kind)
		if err != nil {
			return nil, err
		}
		found = append(found, o.ofResource(r, name))
	}
	return found, nil
}

// everything returns the target for all objects of the namespace, or with
// --all-namespaces for all objects.
func (o *objects) everything() target {
	t := target{Range: past.Prefix(o.prefix)}
	if !o.flags.everywhere {
		t.match = func(key []byte) bool {
			_, namespace, _, ok := object.ParseKey(strings.TrimPrefix(string(key), o.prefix))
			return ok && namespace == o.flags.namespace
		}
	}
	return t
}

func (o *objects) ofResource(r object.Resource, name string) target {
	within, called := o.prefix+r.Prefix+"/", r.Name
	if r.Group != "" {
		called += "." + r.Group
	}
	switch {
	case name == "" && (o.flags.everywhere || !r.Namespaced):
		return target{Range: past.Prefix(within)}
	case name == "":
		return target{Range: past.Prefix(within + o.flags.namespace + "/")}
	case !r.Namespaced:
		return target{Range: past.Key(within + name), named: fmt.Sprintf("%s %q", called, name)}
	case o.flags.everywhere:
		return target{
			Range: past.Prefix(within), named: fmt.Sprintf("%s %q in any namespace", called, name),
			match: func(key []byte) bool { return strings.HasSuffix(string(key), "/"+name) },
		}
	}
	return target{
		Range: past.Key(within + o.flags.namespace + "/" + name),
		named: fmt.Sprintf("%s %q in the namespace %s", called, name, o.flags.namespace),
	}
}

// resource finds a resource by any of its names. It reads the cluster's definitions only if
// no built-in resource has the name.
func (o *objects) resource(ctx context.Context, name string) (object.Resource, error) {
	r, ok := object.FindResource(name, o.custom...)
	if !ok && !o.asked {
		if err := o.readCustom(ctx); err != nil {
			return r, err
		}
		r, ok = object.FindResource(name, o.custom...)
	}
	if !ok {
		return r, config.Usagef("%s has no resource type %q: use kubectl's names, such as deploy or deployments.apps, or --raw for keys", o.at, name)
	}
	return r, nil
}

// readCustom reads the definitions of custom resources, also those that were deleted.
func (o *objects) readCustom(ctx context.Context) error {
	o.asked = true
	definitions, ok := object.FindResource("customresourcedefinitions")
	if !ok {
		return errors.New("custom resource definitions are unknown")
	}
	return o.Versions(ctx, past.In(past.Prefix(o.prefix+definitions.Prefix+"/")), func(v *past.Version) error {
		if r, ok := object.CustomResource(o.entryOf(v).object); ok && !slices.ContainsFunc(o.custom, func(c object.Resource) bool { return c.Prefix == r.Prefix }) {
			o.custom = append(o.custom, r)
		}
		return nil
	})
}
