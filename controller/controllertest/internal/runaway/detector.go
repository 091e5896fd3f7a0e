package runaway

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// No correct controller writes one object this often in so short a time, or creates this many with the same name prefix. A ReplicaSet may
// want tens of thousands of pods, and its status follows each of them, so the lower limit applies only to an object that gets most of all
// writes.
const (
	alone     = 1000
	limit     = 10_000
	madeLimit = 10 * limit
	period    = 2 * time.Minute
)

// Error reports which object was written endlessly, and by whom.
type Error struct {
	Object  kind.Instance // as it was at the last write; read-only
	what    string
	writes  int
	writers []string
}

func (e *Error) Error() string {
	text := fmt.Sprintf("%s was written %d times within %v, by %s", e.what, e.writes, period, strings.Join(e.writers, " and "))
	if o := metav1.GetControllerOf(e.Object); o != nil {
		text += fmt.Sprintf("; it belongs to %s %s", o.Kind, o.Name)
	}
	return text + ": does a controller react to its own writes, or do two undo each other's?"
}

// Detector counts writes. Create one with [New].
type Detector struct {
	found func(error)
	spare string // a user who is exempt

	mu      sync.Mutex
	began   time.Time // the start of the period
	writes  int       // all writes in the period
	objects map[string]*count
}

type count struct {
	writes  int
	endless bool
	writers map[string]int // the number of writes by each
}

// most returns the writers that have made more than a few of the writes.
func (c *count) most() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.writers)), func(who string) bool { return 10*c.writers[who] < c.writes })
}

// New returns a detector that calls found with an [*Error], once for each object that is written endlessly. The writes of the user spare
// are exempt, but count toward the total. An empty spare exempts no user.
func New(spare string, found func(error)) *Detector {
	return &Detector{found: found, spare: spare, objects: map[string]*count{}}
}

// Plugin returns the admission plugin that observes the writes.
func (d *Detector) Plugin() admission.Plugin {
	return admission.Plugin{Name: "Runaway", Validate: d.validate}
}

func (d *Detector) validate(_ context.Context, r *admission.Request) error {
	if r.DryRun || r.Verb == admission.Connect {
		return nil
	}
	obj := r.Old
	if obj == nil {
		obj = r.Object
	}
	name, few, most := r.Name, alone, limit
	if r.Verb == client.Create && r.Subresource == "" && obj.GetGenerateName() != "" {
		name, few, most = obj.GetGenerateName()+"*", madeLimit, madeLimit // a controller that never finds its objects keeps creating more
	}
	if r.Kind.Is(kind.Lease.Kind()) {
		few = most // heartbeats may be as frequent as the test wants
	}
	what := r.Kind.Name + " " + strings.TrimPrefix(r.Namespace+"/"+name, "/")
	c, first := d.add(what, r, few, most)
	if c == nil {
		return nil
	}
	if first {
		d.found(&Error{Object: obj, what: what, writes: c.writes, writers: c.most()})
	}
	return fmt.Errorf("%s is written in an endless loop", what)
}

// add counts a write. If the object is written endlessly, it returns the object's count, which no longer changes, and whether the finding
// is new.
func (d *Detector) add(what string, r *admission.Request, few, most int) (endless *count, first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := time.Now(); now.Sub(d.began) >= period {
		d.began, d.writes = now, 0
		maps.DeleteFunc(d.objects, func(_ string, c *count) bool { return !c.endless })
	}
	d.writes++
	if r.User.Name == d.spare {
		return nil, false
	}
	c := d.objects[what]
	if c == nil {
		c = &count{writers: map[string]int{}}
		d.objects[what] = c
	}
	if c.endless {
		return c, false
	}
	c.writes++
	c.writers[writer(r)]++
	c.endless = c.writes >= most || (c.writes >= few && 4*c.writes >= 3*d.writes)
	if !c.endless {
		return nil, false
	}
	return c, true
}

// writer returns the user and, if it adds information, the field manager, which for remote clients is the name of the binary.
func writer(r *admission.Request) string {
	if r.FieldManager == "" || r.FieldManager == r.User.Name {
		return r.User.Name
	}
	return fmt.Sprintf("%s (%s)", r.User.Name, r.FieldManager)
}
