// Package audit finds the users behind stored writes in kube-apiserver's audit log.
//
// At the level Metadata, an event has no resource version. A write is therefore matched by its object,
// time, verb and field manager (match.go). Only the parts of ordered files around the writes are read (files.go),
// and only the requests that may have made one are kept, so memory does not grow with the log.
//
// Invariant: a write gets a user only if every request that may have made it is from that user.
package audit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// User is the sender of a request. The zero value is unknown.
type User struct {
	Name string `json:"name"`
	As   string `json:"as,omitempty"` // the user that it has impersonated
}

// String writes a service account as NAMESPACE/NAME.
func (u User) String() string {
	if u.As == "" {
		return shortName(u.Name)
	}
	return shortName(u.Name) + " as " + shortName(u.As)
}

// IsHuman reports whether the user is known, and neither a service account nor a part of Kubernetes. k3s calls its administrator system:admin.
func (u User) IsHuman() bool {
	name := cmp.Or(u.As, u.Name)
	return name == "system:admin" || name != "" && !strings.HasPrefix(name, "system:")
}

// Names returns all names that select the user.
func (u User) Names() (names []string) {
	for _, name := range []string{u.Name, u.As} {
		if name != "" {
			names = append(names, name, shortName(name), u.String())
		}
	}
	return names
}

func shortName(name string) string {
	if account, ok := strings.CutPrefix(name, "system:serviceaccount:"); ok {
		return strings.Replace(account, ":", "/", 1)
	}
	return name
}

// Object identifies an object or, without a name, a collection.
type Object struct {
	Group                     string `json:"apiGroup"`
	Resource, Namespace, Name string
}

// Effect is what a write has done to its object.
type Effect int

// The effects.
const (
	Edited Effect = iota
	StatusUpdated
	Created
	Deleted   // or its deletion began
	Finalized // it was removed after its deletion had begun
)

// Write is a stored write.
type Write struct {
	Object
	Effect   Effect
	Managers []string  // empty if they are unknown
	Second   time.Time // in which it was made
	Exact    bool      // that second is from the API server's own clock
}

// Log is a set of audit logs. It is safe for concurrent use.
type Log struct {
	patterns []string
	warn     func(string)

	asked, answered atomic.Bool
}

// Open checks that each pattern names audit logs: a file with its rotated files, a directory, or a glob.
func Open(patterns []string, warn func(string)) (*Log, error) {
	l := &Log{patterns: patterns, warn: warn}
	_, err := l.files()
	return l, err
}

// Users returns the user of each write. The writes should include all others to their objects at the
// same time, because one request explains only one write.
func (l *Log) Users(ctx context.Context, writes []Write) ([]User, error) {
	if len(writes) == 0 {
		return nil, nil
	}
	files, err := l.files() // they may have been rotated
	if err != nil {
		return nil, err
	}
	m, wanted := newMatcher(writes), periodOf(writes)
	for _, name := range files {
		damaged, err := scan(ctx, name, wanted, m.addLine)
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", name, err)
		}
		if damaged != nil {
			l.warn(fmt.Sprintf("the end of %s is unreadable: %v", name, damaged))
		}
	}
	l.asked.Store(true)
	if slices.ContainsFunc(m.candidates, func(all []*request) bool { return len(all) > 0 }) {
		l.answered.Store(true)
	}
	return m.users(), nil
}

// Fruitless reports whether the log has had no request for any of the writes so far.
func (l *Log) Fruitless() bool { return l.asked.Load() && !l.answered.Load() }
