package simulation

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	secretPrefix = "/registry/secrets/shop/"
	leakedValue  = "LEAKLEAK"
)

// leakedSecret had leakedValue at a revision.
type leakedSecret struct {
	name     string
	revision int64
}

// putKey writes a key that the clients do not track. It returns the revision, or 0.
func putKey(m *machine, key, value string) int64 {
	return call(m, func(ctx context.Context, l *localClient) (*pb.PutResponse, error) {
		return l.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	}).GetHeader().GetRevision()
}

// write repeats a request that a healthy site must accept.
func (w *world) write(request func(*machine) bool) {
	if !w.within(time.Minute, func() bool { return request(w.clients.anyMachine()) }) {
		w.fail(ruleAdvice, "the site accepts no write")
	}
}

func (w *world) putSecret(name, value string) (revision int64) {
	const secret = `{"apiVersion":"v1","kind":"Secret","metadata":{"name":%q,"namespace":"shop","uid":"u"},"data":{"v":%q}}`
	w.write(func(m *machine) bool {
		revision = putKey(m, secretPrefix+name, fmt.Sprintf(secret, name, value))
		return revision != 0
	})
	return revision
}

func (a *actor) leak() leakedSecret {
	s := leakedSecret{name: fmt.Sprint("s", len(a.played.steps))}
	s.revision = a.putSecret(s.name, leakedValue)
	if s.servedBy(a.with(wanted)[0]) == "" {
		a.fail(ruleAdvice, "no command shows the Secret %s before its purge", s.name)
	}
	return s
}

// rotate replaces or deletes the Secret.
func (a *actor) rotate(s leakedSecret) {
	if a.maybe() {
		a.putSecret(s.name, "bmV3")
		return
	}
	a.write(func(m *machine) bool {
		return call(m, func(ctx context.Context, l *localClient) (*pb.DeleteRangeResponse, error) {
			return l.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(secretPrefix + s.name)})
		}) != nil
	})
}

func (a *actor) purge(s leakedSecret) {
	out, ok := oneOf(a.random, a.with(wanted)...).run("purge", "secret/"+s.name, "-n", "shop", "--yes")
	if !ok && !a.deleteCopies(out) && !clearsByItself.MatchString(out) {
		a.fail(ruleAdvice, "keelson purge fails: %s", out)
	}
	a.purged = append(a.purged, s)
}

var clearsByItself = regexp.MustCompile(`The values expire with the backups|It erases them when it returns`)

var unpurgedCopy = regexp.MustCompile(`On \S+, (\S+/before-\S+) may still have purged values`)

// deleteCopies follows the advice in text about copies that a purge cannot rewrite, and reports whether there was any.
func (w *world) deleteCopies(text string) bool {
	matches := unpurgedCopy.FindAllStringSubmatch(text, -1)
	for _, match := range matches {
		w.note("%s is deleted", match[1])
		check(os.RemoveAll(match[1]))
	}
	return len(matches) > 0
}

// purgedSecret has reached the backup, so that a later restore may bring it back.
func (a *actor) purgedSecret() {
	s := a.leak()
	a.awaitBackup()
	a.rotate(s)
	a.purge(s)
}

// restorePurged goes back to before a purge. If the leaked value was current then, keelson must report that.
func (a *actor) restorePurged() {
	s, revives := a.leak(), a.maybe()
	if !revives {
		a.rotate(s)
	}
	file, saved := a.saveByHand()
	a.rotate(s)
	a.purge(s)
	if revives && a.maybe() { // only the backup locations then know of the purge
		a.awaitBackup()
		for _, m := range a.with(wanted) {
			m.stop()
			m.wipe("/var/lib/keelson")
		}
	}
	if !a.restore(a.with(wanted)[0], file) {
		a.fail(ruleAdvice, "a sound snapshot is not restored")
	}
	a.clients.acked = saved
	if revives {
		a.expectProblem("purge-revived")
	}
}

// followRevived replaces the values, and runs the purge that keelson status prints.
func (w *world) followRevived(f finding) bool {
	for _, match := range regexp.MustCompile(secretPrefix+`(\w+)`).FindAllStringSubmatch(f.Text, -1) {
		w.putSecret(match[1], "bmV3")
	}
	_, command, _ := strings.Cut(f.Next, "run: keelson ")
	out, ok := f.on.run(append(strings.Fields(command), "--yes")...)
	return ok || clearsByItself.MatchString(out)
}

// servedBy returns a command that prints the leaked value, or "".
func (s leakedSecret) servedBy(m *machine) string {
	for _, command := range []string{fmt.Sprint("get --revision=", s.revision), "get", "undelete"} {
		out, _ := m.quietly(strings.Fields(command + " secret/" + s.name + " -n shop --show-secrets")...)
		if strings.Contains(out, leakedValue) {
			return command
		}
	}
	return ""
}

func (w *world) checkPurged() {
	for _, s := range w.purged {
		m := w.clients.anyMachine()
		if command := s.servedBy(m); command != "" {
			w.fail(rulePurged, "keelson %s on %s shows the purged value of %s", command, m, s.name)
		}
	}
}
