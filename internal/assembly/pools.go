package assembly

import (
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Pool points to the fields of a controlplane.Agents that parts fill in.
type Pool struct {
	Kind  **kind.Kind
	Offer *func(kind.Instance) agent.Offer
	Runs  *[]agent.AnyUnits
}

// MergeAgents returns a copy of Config.Agents that is completed from the parts. It has whatever could be merged, even with an error.
func MergeAgents[Config any](p *Plan, configured []Config, fields func(*Config) Pool) ([]Config, error) {
	merged := slices.Clone(configured)
	entryOf := func(k *kind.Kind) int {
		return slices.IndexFunc(merged, func(c Config) bool { return k.Is(*fields(&c).Kind) })
	}
	var errs []error
	for _, a := range p.Agents {
		at := entryOf(a.Kind)
		if at < 0 && len(p.Agents) == 1 {
			at = slices.IndexFunc(merged, func(c Config) bool { return *fields(&c).Kind == nil })
		}
		if at < 0 {
			at, merged = len(merged), append(merged, *new(Config))
		}
		pool := fields(&merged[at])
		*pool.Kind = a.Kind
		if a.Offer != nil && *pool.Offer != nil {
			errs = append(errs, fmt.Errorf("Agents(%s): WithOffer and Config.Agents[%d].Offer are both set: set only one of them",
				a.Kind, at))
		} else if a.Offer != nil {
			*pool.Offer = a.Offer
		}
	}
	for _, u := range p.Units {
		at := 0
		if u.Agents != nil {
			at = entryOf(u.Agents)
		}
		if err := u.checkAgents(len(merged), at >= 0); err != nil {
			errs = append(errs, err)
			continue
		}
		runs := fields(&merged[at]).Runs
		*runs = append(slices.Clip(*runs), u.Declared)
	}
	if len(errs) > 0 {
		return merged, fmt.Errorf("parts: %w", errors.Join(errs...))
	}
	return merged, nil
}

// WithEntries returns a copy of Config.Agents that has an entry with a Kind for each kind of agents in the parts, and nothing else from
// them. The caller can change their settings before the control plane merges the parts.
func WithEntries[Config any](p *Plan, configured []Config, fields func(*Config) Pool) []Config {
	var onlyKinds Plan
	for _, a := range p.Agents {
		onlyKinds.Agents = append(onlyKinds.Agents, Agents{Kind: a.Kind})
	}
	entries, _ := MergeAgents(&onlyKinds, configured, fields) // kinds alone cannot conflict
	return entries
}

// checkAgents reports units whose kind of agents is missing or ambiguous, given the number of such kinds.
func (u Units) checkAgents(kinds int, found bool) error {
	switch {
	case u.Agents != nil && !found:
		return fmt.Errorf("Units(%s): WithAgents names %s, which is no kind of agents: add app.Agents for it", u.Kind, u.Agents)
	case kinds == 0:
		return fmt.Errorf("Units(%s): no agents run them: add app.Agents", u.Kind)
	case u.Agents == nil && kinds > 1:
		return fmt.Errorf("Units(%s): the application has %d kinds of agents: choose one by WithAgents", u.Kind, kinds)
	}
	return nil
}
