package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/connectivity"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
	"github.com/keelson-io/keelson/pkg/web"
)

const webHelp = `Web serves a read-only UI for a store. It offers search, storage usage, recent changes and
deletions, and each object's versions with the command that restores them. --from works as
for keelson get. For a running server, the page updates as the data changes.

It prints an address that only one browser can use. Secret values are masked unless you
pass --show-secrets.`

const webExamples = `  keelson web
  keelson web --from=backup.db

  # Run it on a remote machine, then open a tunnel from your own
  keelson web --listen=127.0.0.1:8379
  ssh -L 8379:127.0.0.1:8379 node-1`

func newWeb(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "web",
		Short:   "Browse a store or a backup in a web UI",
		Long:    webHelp,
		Example: webExamples,
		Args:    cli.NoArgs,
	}
	flags := source.AddFlags(cmd, environ)
	cmd.Flags().BoolVar(&flags.ShowSecrets, "show-secrets", false, "show the values of Secrets")
	flags.AddSinceFlag()
	listen := cmd.Flags().String("listen", "127.0.0.1:8379", "`address` of the page; port 0 selects a free port")
	cmd.RunE = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		host, _, err := net.SplitHostPort(*listen)
		if err != nil {
			return config.Usagef("--listen: %s", err)
		}
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", *listen)
		if err != nil {
			return fmt.Errorf("%w; to use another address, set --listen", err)
		}
		defer func() { _ = listener.Close() }() // fails if the server has already closed it
		shown := &webSource{cmd: cmd, flags: flags}
		if err := shown.open(ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, shown.close()) }()
		page, err := web.New(ctx, shown, web.Options{
			Name: shown.reader.Location.String(), Live: shown.live, Origin: shown.reader.Origin(), Host: host,
			Notice: &shown.notice, Health: &shown.health, Compacted: &shown.compacted,
		})
		if err != nil {
			return err
		}
		// From here on, the page itself says when the server does not answer.
		return servePage(waiting.With(ctx, nil), cmd, listener, host, page)
	})
	return cmd
}

// servePage serves the page until ctx ends.
func servePage(ctx context.Context, cmd *cobra.Command, listener net.Listener, host string, page *web.Page) error {
	address := listener.Addr().(*net.TCPAddr)
	switch {
	case address.IP.IsUnspecified():
		host = "127.0.0.1"
	case host == "":
		host = address.IP.String()
	}
	if !address.IP.IsLoopback() {
		cli.Warnf(cmd, "other machines can open the page, and the connection is not encrypted; it is safer to listen on 127.0.0.1 and use a tunnel, such as ssh -L")
	}
	server := &http.Server{
		Handler: page.Handler(), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    log.New(io.Discard, "", 0), // it would only report errors of browsers
	}
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { page.Run(ctx) })
	parts.Go(func() {
		<-ctx.Done()
		_ = server.Close() // no request needs to finish, since the page only reads
	})
	cli.Printf(cmd, "http://%s/?%s", net.JoinHostPort(host, fmt.Sprint(address.Port)), page.Query())
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// webSource supplies the data of the page.
type webSource struct {
	cmd    *cobra.Command
	flags  *source.Flags
	live   bool           // it is a running server
	reader *source.Reader // the data; for a server, only how to read it

	notice atomic.Pointer[string]     // why the loaded data may be stale or incomplete
	stale  atomic.Bool                // the server had no leader when the page was last loaded
	health atomic.Pointer[web.Health] // of the newest report

	compacted atomic.Int64 // where the history started when the data was last read

	probing sync.Mutex
	prober  *probe.Prober // probing
}

var _ web.Place = (*webSource)(nil)

func (s *webSource) open(ctx context.Context) error {
	all, err := s.flags.Open(ctx, true)
	if err != nil {
		return err
	}
	s.stale.Store(all.Stale)
	if s.reader, s.live = all, all.Location.Kind == cli.KindServer && !all.Joined; s.live {
		return all.Close()
	}
	if all.Joined {
		return nil // it is a copy already
	}
	all.Reader, err = past.Copy(ctx, all.Reader, snapshot.Aside{})
	return err
}

func (s *webSource) close() error {
	if s.live {
		return nil
	}
	return s.reader.Close()
}

// withReader calls fn with the current data.
func (s *webSource) withReader(ctx context.Context, fn func(*source.Reader) error) error {
	read := func(all *source.Reader) error {
		_, compacted := all.Revisions()
		s.compacted.Store(compacted)
		return fn(all)
	}
	if !s.live {
		return read(s.reader)
	}
	all, err := s.reader.Reopen(ctx, s.leaderWait())
	if err != nil {
		return err
	}
	return errors.Join(read(all), all.Close())
}

// leaderWait is how long to wait for a leader: zero once it is known that there is none.
func (s *webSource) leaderWait() time.Duration {
	if s.stale.Load() {
		return 0
	}
	return cli.ElectionWait
}

// Load implements web.Place.
func (s *webSource) Load(ctx context.Context, fn func(web.Write)) (revision int64, err error) {
	err = s.withReader(ctx, func(all *source.Reader) error {
		revision, _ = all.Revisions()
		err := all.Versions(ctx, past.Selection{Ranges: []past.Range{past.Prefix("")}, Before: true}, func(v *past.Version) error {
			fn(classify(all, all.ParseKey(v)))
			return nil
		})
		if err == nil {
			s.stale.Store(all.Stale)
			notices := slices.Clone(all.Notices)
			if n := len(all.LeftOut); n > 0 {
				notices = append(notices, fmt.Sprintf("sources left out: %d, such as %s; the output of keelson web says why", n, all.LeftOut[0]))
			}
			s.notice.Store(new(strings.Join(notices, "; ")))
		}
		return err
	})
	return revision, err
}

func webWrite(o *source.Reader, e *objects.Entry) web.Write {
	w := web.Write{Revision: e.Revision, Size: int64(len(e.Key) + len(e.Value)), Deleted: e.Deleted, Unseen: e.Unseen}
	w.Item = web.Item{Key: e.Key, Resource: e.Group(), Namespace: e.Namespace, Name: e.Name}
	if e.Resource.Name != "" {
		w.Kind = strings.TrimSuffix(e.Title(), "/"+e.Name)
		w.Quiet = objects.Noisy(e.Resource)
	} else {
		w.Name = e.Key
		w.Quiet = strings.HasPrefix(e.Key, o.Prefix) || strings.HasPrefix(e.Key, "compact_rev_key") // kube-apiserver's own keys
	}
	return w
}

// Object implements web.Place.
func (s *webSource) Object(ctx context.Context, key string, revision, against int64) (o *web.Object, err error) {
	return o, s.withReader(ctx, func(all *source.Reader) error {
		versions, omitted, err := webVersions(ctx, all, key, revision, against)
		if err != nil {
			return err
		}
		if len(versions) == 0 {
			return fmt.Errorf("%w: no version of %s is stored; if there were any, they are compacted, and a backup may have them (--from)", web.ErrNotFound, key)
		}
		last := len(versions) - 1
		shown := last
		if revision != 0 {
			shown = versionAt(versions, revision)
		}
		if shown < 0 {
			return fmt.Errorf("%w: revision %d of %s is not among its latest versions; keelson log lists all stored versions", web.ErrNotFound, revision, key)
		}
		restored := versionToRestore(all, versions, shown)
		o = &web.Object{More: omitted, Command: s.undeleteCommand(all, versions, restored)}
		for i, e := range versions {
			c := webChange(all, e)
			if i == shown {
				o.Item, o.Shown = c.Item, c
			}
			if i > 0 || !omitted || !e.Deleted { // the content of that deletion is among the omitted versions
				o.Changes = append(o.Changes, c)
			}
		}
		slices.Reverse(o.Changes)
		if o.Resource == "namespaces" && (o.Shown.Deleted || o.Shown.Terminating) {
			if err := listContents(ctx, all, o); err != nil {
				return err
			}
		}
		text := shown
		if versions[shown].Deleted {
			text--
		}
		if text < 0 {
			o.Text = "The content before the deletion is compacted. A backup may have it: keelson web --from=backup.db\n"
			return nil
		}
		if against == 0 {
			o.Text, err = webText(all, versions[text])
			if restored != shown && o.Command != "" {
				o.Text = fmt.Sprintf("# This value is damaged. The command restores revision %d, the last intact version.\n%s", versions[restored].Revision, o.Text)
			}
			return err
		}
		other := versionAt(versions, against)
		if other < 0 || versions[other].Deleted {
			return fmt.Errorf("%w: revision %d of %s has no content", web.ErrNotFound, against, key)
		}
		o.Against = against
		before, after, err := all.DiffTexts(all.Peek(&versions[other].Version), all.Peek(&versions[text].Version))
		o.Before, o.After = string(before), string(after)
		return err
	})
}

func versionAt(versions []*objects.Entry, revision int64) int {
	return slices.IndexFunc(versions, func(e *objects.Entry) bool { return e.Revision == revision })
}

// webText returns the text that keelson get prints.
func webText(o *source.Reader, e *objects.Entry) (string, error) {
	e = o.DecodeEntry(&e.Version)
	text, err := e.Object.YAML()
	if e.Object.Fields == nil {
		text, err = e.Text()
	}
	return string(text), err
}

// undeleteCommand returns the command that restores a version; empty if the version is current,
// or the command would fail.
func (s *webSource) undeleteCommand(all *source.Reader, versions []*objects.Entry, shown int) string {
	last := len(versions) - 1
	e := versions[shown]
	if e.Resource.Name == "" || shown == last && !e.Deleted && all.InUse {
		return ""
	}
	command := "keelson undelete " + shellquote.Word(e.Title())
	if e.Namespace != "" {
		command += " -n " + shellquote.Word(e.Namespace)
	}
	container := hasContents(e.Resource)
	emptied := container && (e.Deleted || classify(s.reader, e).Terminating)
	applies := versions[last].Deleted || !all.InUse || emptied
	content := shown
	if e.Deleted {
		content--
	}
	if content < 0 || !restorable(all, versions[content:], !applies) {
		return ""
	}
	deletes := func(later *objects.Entry) bool { return later.Deleted || classify(s.reader, later).Terminating }
	switch {
	case shown == last:
	case container && e.Deleted && all.InUse && !slices.ContainsFunc(versions[shown+1:], deletes):
		// Undelete selects the last deletion, and --revision would omit the cluster-scoped dependents.
	case emptied: // its last versions are from a time when the contents were already gone
		for shown > 0 && classify(s.reader, versions[shown-1]).Terminating {
			shown--
		}
		if shown > 0 {
			command += fmt.Sprintf(" --revision=%d", cmp.Or(versions[shown].Unseen, versions[shown].Revision-1))
		}
	default:
		at := sight(all, &versions[content].Version)
		at.endsAt(&versions[content+1].Version)
		command += fmt.Sprintf(" --revision=%d", at.revision)
	}
	s.cmd.Flags().Visit(func(f *pflag.Flag) {
		switch f.Name {
		case "from":
			for _, from := range s.reader.From {
				command += " --from=" + shellquote.Word(from)
			}
		case "user": // the flag would override a variable that has the password, and a colon would begin one
			if access := &s.flags.Access; access.WithoutVariables().User != "" && !strings.Contains(access.User, ":") {
				command += " --user=" + shellquote.Word(access.User)
			}
		case "etcd-prefix", "encryption-provider-config", "cacert", "cert", "key", "insecure-skip-tls-verify", "timeline", "since", cli.IdentityFlag:
			command += " --" + f.Name + "=" + shellquote.Word(f.Value.String())
		}
	})
	if applies {
		return command + " --apply"
	}
	if container { // kubectl replace would overwrite everything in it
		command += " --no-contents"
	} else if e.Resource.Name == "secrets" {
		command += " --show-secrets"
	}
	return command + " | kubectl replace -f -"
}

// restorable reports whether undelete accepts the first of an object's versions, given the later
// ones. With replace, kubectl replace must accept it as well.
func restorable(o *source.Reader, versions []*objects.Entry, replace bool) bool {
	decode := func(e *objects.Entry) object.Object {
		decoded, err := o.DecodeUnmasked(e.Key, e.Value, e.Revision)
		if err != nil {
			return object.Object{}
		}
		return decoded
	}
	then := decode(versions[0])
	if then.Fields == nil || damaged(o, versions[0]) {
		return false
	}
	if _, left := new(manifest.Maker).Make(then); left != "" {
		return false
	}
	// Replacing an object that is being deleted can remove its finalizers, which completes the deletion.
	now := decode(versions[len(versions)-1])
	if replace && (changesImmutable(then, now) || nested.String(now.Fields, "metadata", "deletionTimestamp") != "") {
		return false
	}
	switch manifest.BuiltinKind(then) {
	case "Job", "Pod": // their specs are immutable
		return !replace
	case "PersistentVolume": // see findLaterBindings and checkBindings
		if replace && dropsRetain(then, now) {
			return false
		}
		for i, e := range versions {
			later := nested.Map(decode(e).Fields, "spec", "claimRef")
			differs := func(name string) bool {
				return nested.String(later, name) != "" && later[name] != nested.String(then.Fields, "spec", "claimRef", name)
			}
			if differs("namespace") || differs("name") || replace && i == len(versions)-1 && differs("uid") {
				return false
			}
		}
	}
	return true
}

// immutableFields has, by kind, the fields for which people commonly delete an object and create it again.
var immutableFields = map[string]string{
	"PersistentVolumeClaim": "spec.volumeName spec.storageClassName spec.accessModes spec.volumeMode spec.resources",
	"StorageClass":          "provisioner parameters reclaimPolicy volumeBindingMode",
	"Secret":                "type",
	"RoleBinding":           "roleRef",
	"ClusterRoleBinding":    "roleRef",
	"PriorityClass":         "value",
	"Deployment":            "spec.selector",
	"ReplicaSet":            "spec.selector",
	"DaemonSet":             "spec.selector",
	"StatefulSet":           "spec.selector spec.serviceName spec.podManagementPolicy spec.volumeClaimTemplates",
}

// changesImmutable reports whether replacing now with then would change a field that is known to be immutable.
func changesImmutable(then, now object.Object) bool {
	kind := manifest.BuiltinKind(then)
	fields := strings.Fields(immutableFields[kind])
	if (kind == "Secret" || kind == "ConfigMap") && nested.Get[bool](now.Fields, "immutable") {
		fields = append(fields, "immutable", "data", "binaryData")
	}
	return slices.ContainsFunc(fields, func(field string) bool {
		path := strings.Split(field, ".")
		return !reflect.DeepEqual(nested.Get[any](then.Fields, path...), nested.Get[any](now.Fields, path...))
	})
}

// leaderCheckInterval is how often the page checks that the server answers and has a leader, since a
// watch does not show this.
const leaderCheckInterval = 5 * time.Second

// Follow implements web.Place. It also ends with the connection, and when the server loses or regains its leader.
func (s *webSource) Follow(ctx context.Context, revision int64, fn func(web.Change)) (err error) {
	stale := s.stale.Load()
	// Nothing watches the server yet, and the client would wait for a lost leader for minutes.
	opening, cancel := context.WithTimeout(ctx, s.flags.Access.DialTimeout+leaderCheckInterval)
	defer cancel()
	server, err := s.flags.OpenSession(opening, s.reader.Location, false, s.leaderWait())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	keys, err := remote.OpenReader(opening, server.Client, server.ReadOptions)
	if err != nil {
		return err
	}
	ranges := server.Readable
	if ranges == nil {
		ranges = []past.Range{past.Prefix("")}
	}
	parts, ctx := errgroup.WithContext(ctx)
	var one sync.Mutex // calls fn one at a time
	for _, r := range ranges {
		from, end := keys.Bounds(r.From, r.End)
		events := server.Watch(ctx, from, clientv3.WithRange(end), clientv3.WithRev(revision+1), clientv3.WithPrevKV(), clientv3.WithFragment())
		parts.Go(func() error {
			for resp := range events {
				if err := resp.Err(); err != nil {
					return err
				}
				one.Lock()
				for _, ev := range resp.Events {
					fn(watchedChange(s.reader, ev))
				}
				one.Unlock()
			}
			return errors.Join(ctx.Err(), errors.New("the server has closed the watch"))
		})
	}
	parts.Go(func() error { // the client would resume the watch, although the server may come back with restored data
		if !server.ActiveConnection().WaitForStateChange(ctx, connectivity.Ready) {
			return ctx.Err()
		}
		return errors.New("the connection was lost")
	})
	parts.Go(func() error {
		for {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(leaderCheckInterval):
			}
			if err := s.checkLeader(ctx, server, stale); err != nil {
				return err
			}
			if err := s.noteCompaction(ctx, server); err != nil {
				return err
			}
		}
	})
	return parts.Wait()
}

// noteCompaction updates s.compacted, since a watch does not report compactions. It first tries a
// read, because opening the history of a store that was never compacted scans all of it.
func (s *webSource) noteCompaction(ctx context.Context, server *source.Session) error {
	ctx, cancel := context.WithTimeout(ctx, leaderCheckInterval)
	defer cancel()
	_, err := server.Get(ctx, cmp.Or(server.Key, "\x00"), clientv3.WithRev(max(s.compacted.Load(), 1)), clientv3.WithSerializable())
	if !errors.Is(err, rpctypes.ErrCompacted) {
		return nil // checkLeader reports outages
	}
	history, err := past.OpenServer(ctx, server.Client, server.ReadOptions) // not closed: it shares the connection
	if err != nil {
		return err
	}
	_, compacted := history.Revisions()
	s.compacted.Store(compacted)
	return nil
}

// checkLeader returns an error if the page must be loaded again: the server does not answer
// or has lost its leader, or after a stale load, an endpoint has a leader.
func (s *webSource) checkLeader(ctx context.Context, server *source.Session, stale bool) error {
	if stale {
		client, leader, err := s.flags.Access.Connect(ctx, s.reader.Location, false, 0)
		if err != nil {
			return err
		}
		if leader {
			err = errors.New("it has a leader again, and the page is being reloaded")
		}
		return errors.Join(err, client.Close())
	}
	ctx, cancel := context.WithTimeout(ctx, leaderCheckInterval)
	defer cancel()
	if err := remote.Confirm(ctx, server.Client); err != nil {
		return fmt.Errorf("it is down, or has %w", err)
	}
	return nil
}

func watchedChange(o *source.Reader, ev *clientv3.Event) web.Change {
	v := past.Version{Key: ev.Kv.Key, Revision: ev.Kv.ModRevision, Deleted: ev.Type == mvccpb.DELETE}
	if !v.Deleted {
		v.Value, v.Created = ev.Kv.Value, ev.Kv.CreateRevision
	}
	if ev.PrevKv != nil {
		v.Before = append([]byte{}, ev.PrevKv.Value...) // not nil, even if it is empty
	}
	v.Time = time.Now() // it has just happened
	e := o.ParseKey(&v)
	if webWrite(o, e).Quiet {
		return web.Change{Write: classify(o, e)}
	}
	return webChange(o, e)
}
