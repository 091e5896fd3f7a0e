package assembly

import (
	"errors"
	"flag"
	"fmt"
	"reflect"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// FillAgent implements app.Parts.FillAgent. It fills in what it can, even with an error, so that a command line can show its help.
func (p *Plan) FillAgent(cfg *agent.Config, flags *flag.FlagSet) error {
	agents, err := p.agentsOf(cfg)
	if err != nil {
		return errors.Join(p.Err(), err)
	}
	cfg.Kind = agents.Kind
	if cfg.Object == nil {
		cfg.Object = agents.Kind.New()
	}
	if !hasTypeOf(agents.Kind, cfg.Object) {
		return errors.Join(p.Err(), fmt.Errorf("the agent's Object is a %T, want a %s that is not nil", cfg.Object, agents.Kind.GoType()))
	}
	if flags != nil && agents.Flags != nil {
		agents.Flags(flags, cfg.Object)
	}
	return errors.Join(p.Err(), p.addRunners(cfg))
}

// agentsOf returns the part that an agent's configuration selects.
func (p *Plan) agentsOf(cfg *agent.Config) (Agents, error) {
	if cfg.Kind != nil {
		if at := slices.IndexFunc(p.Agents, func(a Agents) bool { return a.Kind.Is(cfg.Kind) }); at >= 0 {
			return p.Agents[at], nil
		}
		return Agents{Kind: cfg.Kind}, nil // the server's Config.Agents may have it
	}
	if len(p.Agents) == 0 {
		return Agents{}, errors.New("the parts have no kind of agents: add app.Agents")
	}
	if cfg.Object == nil || len(p.Agents) == 1 {
		return p.Agents[0], nil
	}
	matching := slices.DeleteFunc(slices.Clone(p.Agents), func(a Agents) bool { return !isObjectOf(a.Kind, cfg.Object) })
	if len(matching) != 1 {
		return Agents{}, fmt.Errorf("the agent's Object, a %T, fits %d kinds of agents: set Kind, or create it with its kind's New",
			cfg.Object, len(matching))
	}
	return matching[0], nil
}

// hasTypeOf reports whether an object has the Go type of a kind, and is not nil.
func hasTypeOf(k *kind.Kind, object kind.Instance) bool {
	return reflect.TypeOf(object) == k.GoType() && !reflect.ValueOf(object).IsNil()
}

// isObjectOf distinguishes kinds with the same Go type by the name that Kind.New has set on the object.
func isObjectOf(k *kind.Kind, object kind.Instance) bool {
	if !hasTypeOf(k, object) {
		return false
	}
	stamp := object.GetObjectKind().GroupVersionKind()
	return stamp.Empty() || stamp == k.GroupVersionKind()
}

// addRunners adds the runners of the units that this agent's kind runs. Units may lack one only if cfg has runners of its own.
func (p *Plan) addRunners(cfg *agent.Config) error {
	var errs []error
	hasOwn := len(cfg.Runners) > 0
	for _, u := range p.Units {
		switch {
		case u.Agents == nil && len(p.Agents) > 1:
			errs = append(errs, fmt.Errorf("parts: %w", u.checkAgents(len(p.Agents), true)))
		case u.Agents != nil && !u.Agents.Is(cfg.Kind):
		case u.Runner != nil:
			cfg.Runners = append(slices.Clip(cfg.Runners), u.Runner)
		case !hasOwn && u.Err == nil:
			errs = append(errs, fmt.Errorf("parts: Units(%s): an agent cannot run them: add WithRun or WithRunner", u.Kind))
		}
	}
	if idle := len(cfg.Runners) == 0 && cfg.Handler == nil; idle && len(p.Units) > 0 && len(errs) == 0 {
		return fmt.Errorf("parts: Agents(%s) run none of the units: see WithAgents", cfg.Kind)
	}
	return errors.Join(errs...)
}
