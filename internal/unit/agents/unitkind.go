package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
)

// unitKind is a kind that is bound to the agents of a pool. Its Units and Field hide those of the pool's Config.
type unitKind struct {
	*pool
	Units    *kind.Kind
	Field    string
	binding  func(unit kind.Instance) *string
	aliases  map[string][]string // by version, the field selectors that have the value of Field
	declared *declared           // nil if the application schedules and runs the units
}

// addUnits adds the kind of Config.Units.
func (p *pool) addUnits(kinds []*kind.Kind) error {
	switch {
	case p.Config.Units == nil:
		return errors.New("Units: required, unless Runs is set")
	case p.Offer != nil || len(p.Stages) > 0 || p.ReserveAfter != 0:
		return errors.New("Runs: required with Offer, Stages or ReserveAfter; Config.Scheduler places Units")
	case p.UnavailableSetsWarn:
		return errors.New("Runs: required with UnavailableSetsWarn; only its units have sets")
	}
	at, err := p.findUnits(kinds, p.Config.Units)
	if err != nil {
		return fmt.Errorf("Units: %w", err)
	}
	u := &unitKind{pool: p, Units: p.Config.Units, Field: p.Config.Field}
	if u.binding, err = stringField(u.Units.GoType(), u.Field); err != nil {
		return fmt.Errorf("Field: %w", err)
	}
	return u.register(kinds, at, map[string]kind.Handler{})
}

func (p *pool) findUnits(kinds []*kind.Kind, units *kind.Kind) (int, error) {
	at, err := find(kinds, units)
	if err == nil && p.Kind.Is(units) {
		err = fmt.Errorf("%s is also Kind, want the kind that agents run", units)
	}
	return at, err
}

// register adds the kind to its pool, and gives it the field selector, the handlers and the forwarded subresources.
func (u *unitKind) register(kinds []*kind.Kind, at int, handlers map[string]kind.Handler) error {
	for _, name := range u.Subresources {
		if _, taken := handlers[name]; taken {
			return fmt.Errorf("Subresources: %s already has a handler for %q", u.Units, name)
		}
		handlers[name] = u.forwarder(name)
	}
	if err := addHandlers(kinds, at, handlers); err != nil {
		return fmt.Errorf("Subresources: %w", err)
	}
	u.aliases = map[string][]string{}
	for i, k := range kinds {
		overrides := k != nil && k.Is(u.Units) && k.Fields != nil
		if i != at && !overrides { // a version without fields inherits them
			continue
		}
		fields := map[string]func(kind.Instance) string{}
		maps.Copy(fields, k.Fields)
		fields[u.Field] = func(unit kind.Instance) string {
			agent, _ := u.agentOfVersion(context.Background(), k, unit)
			return agent
		}
		if u.declared != nil {
			fields[agentapi.PhaseField] = u.declared.statusField(k, func(s *agent.UnitStatus) string { return string(s.Phase) })
			group := func(s *agent.UnitStatus) string { return unitstatus.Extended(s).Group }
			fields[agentapi.GroupField] = u.declared.statusField(k, group)
			fields[agentapi.PinnedField] = u.declared.statusField(k, func(s *agent.UnitStatus) string { return strconv.FormatBool(pinned(s)) })
		}
		if i != at {
			u.aliases[k.Version] = u.findAliases(k)
		}
		kinds[i] = k.With(kind.Strategy{Fields: fields, IndexedField: cmp.Or(k.IndexedField, u.Field)})
	}
	u.kinds = append(u.kinds, u)
	return nil
}

// statusField returns a field selector of a version of the kind.
func (d *declared) statusField(version *kind.Kind, value func(*agent.UnitStatus) string) func(kind.Instance) string {
	return func(unit kind.Instance) string {
		if unit, _ = storedAs(context.Background(), d.Units, version, unit); unit == nil {
			return ""
		}
		return value(d.status(unit))
	}
}

// findAliases returns the field selectors by which another version of the kind exposes the binding.
func (u *unitKind) findAliases(version *kind.Kind) (aliases []string) {
	defer func() { _ = recover() }() // the application's functions may not expect an empty object
	const probe = "probe.agent.keelson.dev"
	unit := u.Units.New()
	*u.binding(unit) = probe
	converted, err := version.FromStored(context.Background(), []kind.Instance{unit})
	for name, value := range version.Fields {
		if err == nil && value(converted[0]) == probe {
			aliases = append(aliases, name)
		}
	}
	return aliases
}

// selectsAgent reports whether a field selector of a version has the name of a unit's agent.
func (u *unitKind) selectsAgent(version, field string) bool {
	return field == u.Field || slices.Contains(u.aliases[version], field)
}

// addHandlers adds subresources to the storage version kinds[at], and to the other versions that would not inherit them.
func addHandlers(kinds []*kind.Kind, at int, added map[string]kind.Handler) error {
	for i, k := range kinds {
		overrides := k != nil && k.Is(kinds[at]) && k.Handlers != nil
		if i != at && !overrides {
			continue
		}
		handlers := map[string]kind.Handler{}
		for name, h := range added {
			if _, taken := k.Handlers[name]; taken && i == at {
				return fmt.Errorf("%s already has a handler for %q", k, name)
			}
			h.Get, h.Post, h.Upgrade = inVersion(k, h.Get), inVersion(k, h.Post), inVersion(k, h.Upgrade)
			handlers[name] = h
		}
		maps.Copy(handlers, k.Handlers)
		kinds[i] = k.With(kind.Strategy{Handlers: handlers})
	}
	return kinds[at].Complete()
}

type handlerFunc = func(context.Context, kind.Call) (io.ReadCloser, error)

// inVersion adapts a handler of the storage version to the version k.
func inVersion(k *kind.Kind, serve handlerFunc) handlerFunc {
	if serve == nil {
		return nil
	}
	return func(ctx context.Context, call kind.Call) (_ io.ReadCloser, err error) {
		if call.Object, err = k.ToStored(ctx, call.Object); err != nil {
			return nil, err
		}
		return serve(ctx, call)
	}
}

// agentOf returns the name of the agent that a unit is bound to, or "".
func (u *unitKind) agentOf(unit kind.Instance) string { return *u.binding(unit) }

// ended reports whether a unit that is not declared has succeeded or failed.
func (u *unitKind) ended(unit kind.Instance) bool {
	defer func() { _ = recover() }() // The scheduler reports a unit for which Pod panics. It must not keep the others from moving.
	var phase corev1.PodPhase
	if w := u.pools.workloadOf(u.Units); w != nil && w.Units.Version == u.Units.Version {
		if pod, _, err := w.Read(unit); err == nil {
			phase = pod.Status.Phase
		}
	}
	return agentapi.EndOf(unit, phase) != ""
}

// WithEnds returns a workload whose pods show the end of the units of each Config.Units, so that those hold no resources and are never
// placed again.
func WithEnds(w scheduler.Workload, configs []Config) scheduler.Workload {
	w.More = slices.Clone(w.More)
	for i, more := range w.More {
		w.More[i] = WithEnds(more, configs)
	}
	bindsUnits := func(c Config) bool { return c.Units != nil && w.Units != nil && c.Units.Is(w.Units) }
	// scheduler.New reports a workload that has neither function, or both.
	readable := (w.Pod == nil) != (w.ReadUnit == nil)
	if !readable || !slices.ContainsFunc(configs, bindsUnits) {
		return w
	}

	original := w
	w.Pod = nil
	w.ReadUnit = func(unit kind.Instance) (*corev1.Pod, scheduler.Traits, error) {
		pod, traits, err := original.Read(unit)
		if err != nil || pod == nil { // the scheduler reports both
			return pod, traits, err
		}
		if end := agentapi.EndOf(unit, pod.Status.Phase); end != "" {
			pod = new(*pod) // the application may share it
			pod.Status.Phase = end
		}
		return pod, traits, nil
	}
	return w
}

// workloadOf returns how the application's scheduler places a kind, or nil.
func (p *Pools) workloadOf(k *kind.Kind) *scheduler.Workload {
	for _, w := range append([]scheduler.Workload{p.workload}, p.workload.More...) {
		if w.Units != nil && w.Units.Is(k) {
			return &w
		}
	}
	return nil
}

// informer returns the kind's informer, with the index byAgent.
func (u *unitKind) informer(m *controller.Manager) (*controller.Informer[kind.Instance], error) {
	units := controller.InformerFor(m, kind.Untyped(u.Units))
	return units, units.AddIndex(u.byAgent(), func(unit kind.Instance) []string {
		if u.declared != nil && !unitstatus.Holds(u.declared.status(unit)) {
			return nil
		}
		return []string{u.agentOf(unit)}
	})
}

// byAgent is the name of the index of units by agent. It omits the declared units that have ended.
func (p *pool) byAgent() string { return "agents." + p.resource }
