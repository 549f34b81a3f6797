package cmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/shellquote"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
	"github.com/keelson-io/keelson/pkg/web"
)

const webHelp = `Web shows the content of a store as a page in a browser: a search, what takes up the space,
the latest changes and deletions, and objects with their versions and the command that
restores one. It only reads. --from works as for keelson get; the page of a running server
is updated with its changes.

It prints the page's address, with which one browser can open the page. Values of Secrets
are masked without --show-secrets.`

const webExamples = `  keelson web
  keelson web --from=backup.db

  # On another machine: there, and here with a tunnel
  keelson web --listen=127.0.0.1:8379
  ssh -L 8379:127.0.0.1:8379 node-1`

func newWeb(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "web",
		Short:   "Show the store as a page in a browser, also a backup",
		Long:    webHelp,
		Example: webExamples,
		Args:    noArgs,
	}
	flags := addPlaceFlags(cmd)
	cmd.Flags().BoolVar(&flags.secrets, "show-secrets", false, "show the values of Secrets")
	listen := cmd.Flags().String("listen", "127.0.0.1:8379", "`address` of the page; port 0 selects a free port")
	cmd.RunE = looks(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		host, _, err := net.SplitHostPort(*listen)
		if err != nil {
			return config.Usagef("--listen: %s", err)
		}
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", *listen)
		if err != nil {
			return fmt.Errorf("%w; to use another address, set --listen", err)
		}
		defer func() { _ = listener.Close() }() // fails if the server has already closed it
		shown := &shownPlace{cmd: cmd, flags: flags}
		if err := shown.open(ctx, environ); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, shown.close()) }()
		page, err := web.New(ctx, shown, web.Options{Name: shown.all.at.String(), Live: shown.live, Host: host})
		if err != nil {
			return err
		}
		return servePage(ctx, cmd, listener, host, page)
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
		warn(cmd, "other machines can open the page, and the connection is not encrypted; it is safer to listen on 127.0.0.1 and use a tunnel, such as ssh -L")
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
	say(cmd, "http://%s/?%s", net.JoinHostPort(host, fmt.Sprint(address.Port)), page.Query())
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// shownPlace is the place that the page shows.
type shownPlace struct {
	cmd   *cobra.Command
	flags *objectFlags
	live  bool     // it is a running server
	all   *objects // the data; for a server, only how to read it
}

var _ web.Place = (*shownPlace)(nil)

func (s *shownPlace) open(ctx context.Context, environ []string) error {
	all, err := s.flags.open(ctx, s.cmd, environ, true)
	if err != nil {
		return err
	}
	if s.all, s.live = all, all.at.kind == placeServer && !all.joined; s.live {
		return all.Close()
	}
	if all.joined {
		return nil // it is a copy already
	}
	all.Reader, err = past.Copy(ctx, all.Reader, snapshot.Aside{})
	return err
}

func (s *shownPlace) close() error {
	if s.live {
		return nil
	}
	return s.all.Close()
}

// use calls fn with the current data.
func (s *shownPlace) use(ctx context.Context, fn func(*objects) error) error {
	if !s.live {
		return fn(s.all)
	}
	all, err := s.flags.openPlace(ctx, s.cmd, s.all.at, false)
	if err != nil {
		return err
	}
	return errors.Join(fn(all), all.Close())
}

// Load implements web.Place.
func (s *shownPlace) Load(ctx context.Context, fn func(web.Write)) (revision int64, err error) {
	err = s.use(ctx, func(all *objects) error {
		revision, _ = all.Revisions()
		return all.Versions(ctx, past.In(past.Prefix("")), func(v *past.Version) error {
			fn(all.writeOf(all.named(v)))
			return nil
		})
	})
	return revision, err
}

func (o *objects) writeOf(e *entry) web.Write {
	w := web.Write{Revision: e.Revision, Size: int64(len(e.key) + len(e.Value)), Deleted: e.Deleted}
	w.Item = web.Item{Key: e.key, Resource: e.group().resource, Namespace: e.namespace, Name: e.name}
	if e.resource.Name != "" {
		w.Kind = strings.TrimSuffix(e.title(), "/"+e.name)
		w.Quiet = slices.Contains(frequent, e.resource.Name)
	} else {
		w.Name = e.key
		w.Quiet = strings.HasPrefix(e.key, o.prefix) || strings.HasPrefix(e.key, "compact_rev_key") // kube-apiserver's own keys
	}
	return w
}

func (o *objects) shownChange(e *entry) web.Change {
	c := web.Change{Write: o.writeOf(e)}
	line := o.lineOf(e)
	c.At, _ = time.Parse(time.RFC3339, line.Time) // zero if it is unknown
	c.By, c.Text = strings.Join(line.By, ", "), line.describe(3)
	return c
}

// Describe implements web.Place.
func (s *shownPlace) Describe(ctx context.Context, writes []web.Write) ([]web.Change, error) {
	changes := make([]web.Change, len(writes))
	return changes, s.use(ctx, func(all *objects) error {
		for i, w := range writes {
			v := &past.Version{Key: []byte(w.Key), Revision: w.Revision, Deleted: w.Deleted}
			find := all.findCopied
			if s.live {
				find = all.findLive
			}
			if err := find(ctx, v); err != nil {
				return err
			}
			changes[i] = all.shownChange(all.named(v))
			changes[i].Write = w // including its size, in case the value is gone
		}
		return nil
	})
}

// findCopied completes a version from the copy of the place.
func (o *objects) findCopied(ctx context.Context, v *past.Version) error {
	selection := past.Selection{Ranges: []past.Range{past.Key(string(v.Key))}, Before: true}
	return o.Versions(ctx, selection, func(found *past.Version) error {
		if found.Revision == v.Revision {
			*v = *found
			v.Key, v.Value, v.Before = bytes.Clone(v.Key), bytes.Clone(v.Value), bytes.Clone(v.Before)
		}
		return nil
	})
}

// findLive completes a version from the server, as far as it still has it. It does not
// read the history, which may be long.
func (o *objects) findLive(ctx context.Context, v *past.Version) error {
	_, compacted := o.Revisions()
	read := func(revision int64, fn func(*past.Version)) error {
		if revision < max(compacted, 1) {
			return nil
		}
		err := o.Live(ctx, past.In(past.Key(string(v.Key))), revision, func(v *past.Version) error {
			fn(v)
			return nil
		})
		if errors.Is(err, past.ErrCompacted) || errors.Is(err, rpctypes.ErrCompacted) {
			return nil // compacted in the meantime
		}
		return err
	}
	err := read(v.Revision-1, func(before *past.Version) { v.Before = bytes.Clone(before.Value) })
	if err == nil && !v.Deleted {
		err = read(max(v.Revision, compacted), func(now *past.Version) { v.Value, v.Created = bytes.Clone(now.Value), now.Created })
	}
	return err
}

// mostVersions is the largest number of versions that the page of an object shows.
const mostVersions = 50

// Object implements web.Place.
func (s *shownPlace) Object(ctx context.Context, key string, revision, against int64) (o *web.Object, err error) {
	return o, s.use(ctx, func(all *objects) error {
		var versions []*entry
		selection := past.Selection{Ranges: []past.Range{past.Key(key)}, Before: true}
		if err := all.Versions(ctx, selection, func(v *past.Version) error {
			e := all.named(v)
			e.Value, e.Before = bytes.Clone(v.Value), bytes.Clone(v.Before)
			if versions = append(versions, e); len(versions) > mostVersions+1 {
				versions = versions[1:]
			}
			return nil
		}); err != nil {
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
		o = &web.Object{More: len(versions) > mostVersions, Command: s.undeletes(versions, shown)}
		for i, e := range versions {
			c := all.shownChange(e)
			if i == shown {
				o.Item, o.Shown = c.Item, c
			}
			if i > 0 || !o.More {
				o.Changes = append(o.Changes, c)
			}
		}
		slices.Reverse(o.Changes)
		text := shown
		if versions[shown].Deleted {
			text--
		}
		if text < 0 {
			o.Text = "The content before the deletion is compacted. A backup may have it: keelson web --from=backup.db\n"
			return nil
		}
		if against == 0 {
			o.Text, err = all.shownText(versions[text])
			return err
		}
		other := versionAt(versions, against)
		if other < 0 || versions[other].Deleted {
			return fmt.Errorf("%w: revision %d of %s has no content", web.ErrNotFound, against, key)
		}
		o.Against = against
		o.Before, o.After, err = all.compared(versions[other], versions[text])
		return err
	})
}

func versionAt(versions []*entry, revision int64) int {
	return slices.IndexFunc(versions, func(e *entry) bool { return e.Revision == revision })
}

// shownText returns the text that keelson get prints.
func (o *objects) shownText(e *entry) (string, error) {
	e = o.entryOf(&e.Version)
	text, err := e.object.YAML()
	if e.object.Fields == nil {
		text, err = e.text()
	}
	return string(text), err
}

// compared returns two versions in the form that keelson diff compares.
func (o *objects) compared(a, b *entry) (before, after string, err error) {
	first, second := *a, *b
	o.read(&first)
	o.read(&second)
	maskDifference(&first, &second, o.flags.secrets)
	one, err := first.text()
	if err != nil {
		return "", "", err
	}
	other, err := second.text()
	return string(one), string(other), err
}

// undeletes returns the command that restores a version; empty if the version is current.
func (s *shownPlace) undeletes(versions []*entry, shown int) string {
	last := len(versions) - 1
	e := versions[shown]
	if e.resource.Name == "" || shown == last && !e.Deleted && s.live {
		return ""
	}
	command := "keelson undelete " + shellquote.Word(e.title())
	if e.namespace != "" {
		command += " -n " + shellquote.Word(e.namespace)
	}
	if e.Deleted && shown > 0 && shown != last {
		e = versions[shown-1]
	}
	if shown != last {
		command += fmt.Sprintf(" --revision=%d", e.Revision)
	}
	if e.resource.Name == "secrets" || e.resource.Name == "namespaces" {
		command += " --show-secrets"
	}
	s.cmd.Flags().Visit(func(f *pflag.Flag) {
		switch f.Name {
		case "from":
			for _, from := range s.all.from {
				command += " --from=" + shellquote.Word(from)
			}
		case "etcd-prefix", "encryption-provider-config", "cacert", "cert", "key", "insecure-skip-tls-verify":
			command += " --" + f.Name + "=" + shellquote.Word(f.Value.String())
		}
	})
	if versions[last].Deleted || !s.live {
		return command + " | kubectl create -f -"
	}
	return command + " | kubectl replace -f -"
}

// stillThere is how often the page checks that the server answers, since a watch does not
// show this.
const stillThere = 5 * time.Second

// Follow implements web.Place.
func (s *shownPlace) Follow(ctx context.Context, revision int64, fn func(web.Change)) (err error) {
	client, err := s.flags.access.dial(ctx, s.all.at, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	keys, err := remote.NewReader(ctx, client)
	if err != nil {
		return err
	}
	from, end := keys.Bounds("", "")
	events := client.Watch(ctx, from, clientv3.WithRange(end), clientv3.WithRev(revision+1), clientv3.WithPrevKV(), clientv3.WithFragment())
	ask := time.NewTicker(stillThere)
	defer ask.Stop()
	for {
		select {
		case resp, ok := <-events:
			if !ok {
				return errors.Join(ctx.Err(), errors.New("the server has closed the watch"))
			}
			if err := resp.Err(); err != nil {
				return err
			}
			for _, ev := range resp.Events {
				v := past.Version{Key: ev.Kv.Key, Revision: ev.Kv.ModRevision, Deleted: ev.Type == mvccpb.DELETE}
				if !v.Deleted {
					v.Value, v.Created = ev.Kv.Value, ev.Kv.CreateRevision
				}
				if ev.PrevKv != nil {
					v.Before = ev.PrevKv.Value
				}
				e := s.all.named(&v)
				if w := s.all.writeOf(e); w.Quiet {
					fn(web.Change{Write: w})
				} else {
					c := s.all.shownChange(e)
					if c.At.IsZero() {
						c.At = time.Now() // it has just happened
					}
					fn(c)
				}
			}
		case <-ask.C:
			if err := answers(ctx, client); err != nil {
				return err
			}
		}
	}
}

func answers(ctx context.Context, client *clientv3.Client) error {
	ctx, cancel := context.WithTimeoutCause(ctx, stillThere, fmt.Errorf("the server has not answered within %v", stillThere))
	defer cancel()
	_, err := client.Get(ctx, "\x00")
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// Nodes implements web.Place.
func (s *shownPlace) Nodes(ctx context.Context) []web.Node {
	var nodes []web.Node
	for endpoint := range strings.SplitSeq(s.all.at.at, ",") {
		node := web.Node{Endpoint: endpoint}
		if err := s.ask(ctx, &node); err != nil {
			node.Problems = append(node.Problems, err.Error())
		}
		nodes = append(nodes, node)
	}
	return nodes
}

func (s *shownPlace) ask(ctx context.Context, node *web.Node) (err error) {
	at := s.all.at
	at.at = node.Endpoint
	client, err := s.flags.access.dial(ctx, at, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, stillThere)
	defer cancel()
	status, err := client.Status(ctx, node.Endpoint)
	if err != nil {
		return err
	}
	node.Version, node.Size, node.InUse, node.Problems = status.Version, status.DbSize, status.DbSizeInUse, status.Errors
	node.Leader = status.Leader != 0 && status.Leader == status.Header.MemberId
	if members, err := client.MemberList(ctx); err == nil { // kine has no members
		for _, m := range members.Members {
			if m.ID == status.Header.MemberId {
				node.Name = m.Name
			}
		}
	}
	began := time.Now()
	if err := answers(ctx, client); err != nil {
		return fmt.Errorf("the datastore or the majority of the cluster does not answer: %w", err)
	}
	node.Answers = time.Since(began).Round(10 * time.Microsecond)
	return nil
}
