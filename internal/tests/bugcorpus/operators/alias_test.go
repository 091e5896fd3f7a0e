package operators

import (
	"maps"
	"slices"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// AliasSpec describes a record in an external DNS zone.
type AliasSpec struct {
	Target string `json:"target" minLength:"1"`
}

type Alias = resource[AliasSpec]

var aliases = define[AliasSpec]("Alias")

const (
	loadsBeforeElection = "state-read-before-election"
	clearsFinalizers    = "cleanup-removes-foreign-finalizers"
	oldFinalizerStays   = "upgrade-renames-finalizer"
)

const (
	finalizer    = group + "/record"
	oldFinalizer = group + "/cleanup"
)

func aliasOperator() operator {
	election := &controller.LeaderElection{Name: "alias-operator"}
	return operator{name: "alias", kind: aliases.Kind(), add: addAliases, previous: true, election: election, bugs: []bug{
		{loadsBeforeElection, "failover", "state", "record", ""},
		{clearsFinalizers, "foreign-finalizer", "overwritten", "finalizer", "ROCm/spur/pull/75"},
		{oldFinalizerStays, "upgrade", "finalizer", oldFinalizer, "rancher/elemental-operator/issues/391"},
	}}
}

// aliasController keeps a copy of the zone, which stays correct because only the leader writes to the zone.
type aliasController struct {
	records map[string][]string // nil if the zone must be read
}

func addAliases(p process) error {
	c := &aliasController{}
	if p.has(loadsBeforeElection) {
		c.records, _ = p.zone.list() // after an error, the first reconcile reads the zone
	}
	return reconciler[AliasSpec]{process: p, kind: aliases, sync: c.sync, finalize: c.finalize}.watch()
}

// ownFinalizers returns the finalizers that this version knows, starting with the one that it adds.
func ownFinalizers(o *op) []string {
	switch {
	case o.previous:
		return []string{oldFinalizer}
	case o.has(oldFinalizerStays):
		return []string{finalizer}
	}
	return []string{finalizer, oldFinalizer}
}

func (c *aliasController) sync(o *op, a *Alias) error {
	own := ownFinalizers(o)
	if !slices.Contains(a.Finalizers, own[0]) {
		if err := setFinalizers(o, a, append(without(a.Finalizers, own), own[0])); err != nil {
			return err
		}
	}
	o.ready = true
	return c.publish(o, a, a.Spec.Target)
}

func (c *aliasController) finalize(o *op, a *Alias) error {
	others := without(a.Finalizers, ownFinalizers(o))
	if len(others) == len(a.Finalizers) {
		return nil
	}
	if err := c.publish(o, a); err != nil {
		return err
	}
	if o.has(clearsFinalizers) {
		others = nil
	}
	return client.IgnoreNotFound(setFinalizers(o, a, others))
}

func (c *aliasController) publish(o *op, a *Alias, targets ...string) (err error) {
	if c.records == nil {
		if c.records, err = o.zone.list(); err != nil {
			return err
		}
	}
	name := a.Name + "." + a.Namespace
	if slices.Equal(c.records[name], targets) {
		return nil
	}
	if err := o.zone.change(name, c.records[name], targets); err != nil {
		c.records = nil // the call may have succeeded
		return err
	}
	c.records[name] = targets
	return nil
}

func setFinalizers(o *op, a *Alias, finalizers []string) error {
	a = aliases.Copy(a)
	a.Finalizers = finalizers
	_, err := client.For(o.m.Client(), aliases).Update(o.ctx, a)
	return err
}

func without(list, unwanted []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(unwanted, s) })
}

// zone is a fake DNS provider. A name can have several records, even equal ones.
type zone struct {
	t *controllertest.T

	mu      sync.Mutex
	records map[string][]string // the slices are never modified
}

func newZone(t *controllertest.T) *zone {
	z := &zone{t: t, records: map[string][]string{}}
	t.External("record", func() any { return z.snapshot() })
	return z
}

func (z *zone) list() (map[string][]string, error) {
	if err := z.t.Call("list zone", func() error { return nil }); err != nil {
		return nil, err
	}
	return z.snapshot(), nil
}

func (z *zone) change(name string, deletions, additions []string) error {
	return z.t.Call("change zone", func() error {
		z.mu.Lock()
		defer z.mu.Unlock()
		z.records[name] = append(without(z.records[name], deletions), additions...)
		if len(z.records[name]) == 0 {
			delete(z.records, name)
		}
		return nil
	})
}

func (z *zone) snapshot() map[string][]string {
	z.mu.Lock()
	defer z.mu.Unlock()
	return maps.Clone(z.records)
}
