package decide

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/activity/audit"
	"github.com/keelson-io/keelson/internal/kube/activity/writers"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Cluster is what undo has observed.
type Cluster struct {
	Changes  []*Change // in key order: the selected ones, and others that may be related
	Evidence *writers.Evidence
	Graph    Graph

	// Live has the current namespaces, autoscalers and admission settings. Where they matter, it also has
	// syncs and their controllers, definitions, Helm's records, and the Secrets that are generated for changed objects.
	Live    []*Live
	Waiting []*Live // on their PendingFinalizers; only if that can matter
	// Rights has the roles and bindings of both moments, if any object waits on finalizers.
	Rights []*Live
}

// find returns a live object of a resource, such as deployments.apps, or nil.
func (c *Cluster) find(resource, namespace, name string) *Live {
	for _, o := range c.Live {
		if o.Name == name && o.Namespace == namespace && o.resourceName() == resource {
			return o
		}
	}
	return nil
}

// Object identifies an object.
type Object struct {
	Key, Title      string
	Ref             string // TYPE/NAME
	Resource        object.Resource
	Namespace, Name string
	Excluded        bool // by the user
}

// Is reports whether the object has one of these built-in kinds.
func (o *Object) Is(kinds ...string) bool { return slices.Contains(kinds, o.Resource.Kind) }

// Vital reports whether the user must hear of any difference in the object.
func (o *Object) Vital() bool { return o.Is("PersistentVolumeClaim", "Secret", "Node") }

// ContentsIn returns the namespace of the objects that are deleted with this one; "" means any.
func (o *Object) ContentsIn() string {
	if o.Is("Namespace") {
		return o.Name
	}
	return o.Namespace
}

func (o *Object) custom() bool { return writers.IsCustom(o.Resource) }

func (o *Object) resourceName() string {
	return strings.TrimSuffix(o.Resource.Name+"."+o.Resource.Group, ".")
}

// IsWorkload reports whether the object keeps a program running.
func (o *Object) IsWorkload() bool { return o.kind().Workload }

func (o *Object) holdsData() bool { return o.kind().HoldsData }

func (o *Object) kind() model.Kind {
	return model.KindOf(o.Resource.Group, o.Resource.Name, o.Resource.Kind)
}

// State is an object at one moment.
type State struct {
	*past.Version                // nil if there is no object
	Fields        map[string]any // nil if it cannot be read
	Err           error          // why it is not known exactly
}

func (s State) exists() bool { return s.Version != nil }

// Terminating reports whether the object's deletion has begun.
func (s State) Terminating() bool { return !change.DeletionBegan(s.Fields).IsZero() }

// Live is an object with its state.
type Live struct {
	Object
	State
}

// Change is an object that was written since the requested revision.
type Change struct {
	Object
	Then, Now State
	Selected  bool
	Named     bool   // the user has selected it by its name
	Routine   bool   // see IsRoutine
	Edits     []Edit // may be left out unless it Differs

	Reactors []string // unknown programs that have only reacted to a change which goes back
}

// Edit is a creation, a step of a deletion, or consecutive changes by the same writers to more than the status.
type Edit struct {
	Event         writers.Event
	By            []string
	User          audit.User
	InOperation   bool // see Request.Operation
	Revision      int64
	Time          time.Time
	Text          string // what its first write has changed, masked
	Before, After State  // they may not have been read
	Gap           bool   // it stands for writes that are missing from the history

	Further []Write // after the first, which Revision and Time describe
}

// Write dates one write of an Edit.
type Write struct {
	Revision int64
	Time     time.Time
}

// Last returns the last write of an edit.
func (e Edit) Last() Write {
	if n := len(e.Further); n > 0 {
		return e.Further[n-1]
	}
	return Write{e.Revision, e.Time}
}

// Newest returns the newest known fields.
func (c *Change) Newest() map[string]any {
	if c.Now.Fields != nil {
		return c.Now.Fields
	}
	return c.Then.Fields
}

// Subject describes the object for package writers.
func (c *Change) Subject() *writers.Subject {
	return writers.NewSubject(c.Key, c.Title, c.Resource, c.Then.Fields, c.Now.Fields)
}

// IsRoutine reports whether the change is a cluster's normal turnover, which nobody wants to read about.
func (c *Change) IsRoutine() bool {
	lasting := func(s State) bool { return s.Fields != nil && !writers.IsTurnover(c.Resource, s.Fields) }
	return c.Newest() != nil && !lasting(c.Then) && !lasting(c.Now)
}

// Differs reports whether more may have changed than the status and the object's identity.
func (c *Change) Differs() bool {
	if c.Then.Fields == nil || c.Now.Fields == nil || c.Now.Terminating() {
		return true
	}
	return !nested.Same(c.view(c.Then.Fields), c.view(c.Now.Fields))
}

// Replaced reports whether the object was deleted and created again.
func (c *Change) Replaced() bool {
	return c.Then.Fields != nil && c.Now.Fields != nil && model.UID(c.Then.Fields) != model.UID(c.Now.Fields)
}

// Missing reports whether the earlier object is gone, or was recreated by a run that may not have finished.
func (c *Change) Missing() bool {
	if !c.Now.exists() {
		return c.Then.exists()
	}
	restored := func(entry any) bool { return model.Manager(entry) == apply.FieldManager }
	return c.Replaced() && !c.Now.Terminating() && slices.ContainsFunc(model.Entries(c.Now.Fields), restored)
}

// Moved reports whether the object is stored in another API version than it was.
func (c *Change) Moved() bool {
	then, now := c.Then.Fields, c.Now.Fields
	return then != nil && now != nil && Manifest(then)["apiVersion"] != Manifest(now)["apiVersion"]
}

// going reports whether the object is deleted, or about to be.
func (c *Change) going() bool { return !c.Now.exists() || c.Now.Terminating() }

func (c *Change) err() error { return cmp.Or(c.Then.Err, c.Now.Err) }

// runsOnce reports whether the earlier object was a task, which may have finished since.
func (c *Change) runsOnce() bool { return model.RunsOnce(c.Resource.Kind, c.Then.Fields) }
