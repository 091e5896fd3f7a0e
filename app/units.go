package app

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// UnitsPart is a kind of units, with its sets and its runner. Create it with [Units].
type UnitsPart[U kind.Instance] struct {
	holder
	units  agent.Units[U]
	runner agent.AnyRunner
	agents *kind.Kind
	err    error
}

// Units declares a kind whose objects the server queues and agents run. Its status is an agent.UnitStatus, or embeds one.
func Units[U kind.Instance](t kind.Type[U]) UnitsPart[U] {
	return UnitsPart[U]{units: agent.Units[U]{Kind: t}}.held()
}

// WithNeeds sets agent.Units.Needs, the function that returns a unit's resources, ports, restart policy and so on.
func (p UnitsPart[U]) WithNeeds(needs func(U) agent.Needs) UnitsPart[U] {
	p.units.Needs = needs
	return p.held()
}

// WithSets adds a kind from agent.DefineSet, whose objects keep units of this kind running.
func (p UnitsPart[U]) WithSets(sets kind.AnyType) UnitsPart[U] {
	p.units.Sets = kindOf(sets)
	if p.units.Sets == nil {
		return p.failed(errors.New("WithSets: want a kind from agent.DefineSet"))
	}
	return p.held()
}

// WithSettings sets the fields of agent.Units that are not zero in settings, such as ExpireAfter and Archive. Kind may be left out.
func (p UnitsPart[U]) WithSettings(settings agent.Units[U]) UnitsPart[U] {
	if err := checkKind(settings.Kind.Kind(), p.units.Kind.Kind()); err != nil {
		return p.failed(fmt.Errorf("WithSettings: %w", err))
	}
	settings.Kind = p.units.Kind
	overlay(reflect.ValueOf(&p.units).Elem(), reflect.ValueOf(settings))
	return p.held()
}

// WithRun sets the function that runs one unit on an agent: see agent.Runner.Run. It is short for WithRunner with only that field.
func (p UnitsPart[U]) WithRun(run func(ctx context.Context, t *agent.Task[U]) error) UnitsPart[U] {
	return p.WithRunner(agent.Runner[U]{Run: run})
}

// WithRunner sets how agents run the units: a runner from container.Runner, or one with more than Run. Kind may be left out.
//
// If the runner's containers are processes, the agent refuses to start unless main begins with process.Main.
func (p UnitsPart[U]) WithRunner(runner agent.Runner[U]) UnitsPart[U] {
	switch err := checkKind(runner.Kind.Kind(), p.units.Kind.Kind()); {
	case err != nil:
		return p.failed(fmt.Errorf("WithRunner: %w", err))
	case runner.Run == nil:
		return p.failed(errors.New("the function Run is nil"))
	case p.runner != nil:
		return p.failed(errors.New("it has two runners: call WithRun or WithRunner once"))
	}
	runner.Kind = p.units.Kind
	p.runner = runner
	return p.held()
}

// WithAgents names the kind of agents that runs these units. It is required if the application has several.
func (p UnitsPart[U]) WithAgents(agents kind.AnyType) UnitsPart[U] {
	p.agents = kindOf(agents)
	if p.agents == nil {
		return p.failed(errors.New("WithAgents: want a kind of agents"))
	}
	return p.held()
}

// Units returns what the part declares, for functions such as agent.Claim.
func (p UnitsPart[U]) Units() agent.Units[U] { return p.units }

// Kinds implements Part.
func (p UnitsPart[U]) Kinds() []*kind.Kind {
	if p.units.Sets == nil {
		return []*kind.Kind{p.units.Kind.Kind()}
	}
	return []*kind.Kind{p.units.Kind.Kind(), p.units.Sets}
}

func (p UnitsPart[U]) failed(err error) UnitsPart[U] {
	p.err = errors.Join(p.err, err)
	return p.held()
}

func (p UnitsPart[U]) held() UnitsPart[U] {
	p.holder = assembly.Hold(assembly.Units{
		Kind: p.units.Kind.Kind(), Sets: p.units.Sets, Declared: p.units, Runner: p.runner, Agents: p.agents, Err: p.err,
	})
	return p
}

// checkKind rejects a struct that names a different kind than its part. Two kinds can have the same Go type, so the compiler cannot check
// this.
func checkKind(got, want *kind.Kind) error {
	if got == nil || want == nil || got.Is(want) {
		return nil
	}
	return fmt.Errorf("its Kind is %s, want %s", got, want)
}

// overlay copies the fields of a struct that are not zero.
func overlay(dst, src reflect.Value) {
	for i := range src.NumField() {
		if field := src.Field(i); !field.IsZero() {
			dst.Field(i).Set(field)
		}
	}
}
