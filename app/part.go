package app

import (
	"flag"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// Part is a piece of an application: the result of [Agents], [Units] or [Role], a controller.Definition, a gateway.Definition, a
// cron.Schedules, a kind.Type that is only stored, or further [Parts].
//
// A type of your own can be a part. If it has these methods, they are added to the server's Config.Controllers and Config.Admission:
//
//	Register(*controller.Manager) error
//	Admission() admission.Plugin
//
// Register is also called when the control plane is created, with a manager that never runs.
type Part interface {
	// Kinds returns the kinds that the server must serve for this part. A controller may name a kind that is built in, or that another part
	// declares.
	Kinds() []*kind.Kind
}

// Parts is an application, or a piece of one. Controllers and admission plugins are added in its order.
type Parts []Part

// Kinds implements Part.
func (p Parts) Kinds() []*kind.Kind { return assembly.Collect(p).Kinds() }

// FillAgent completes the configuration of an agent, for an application that calls agent.Join itself. It sets Kind and Object unless they
// are set, adds the runners, and defines the flags of [AgentsPart.WithFlags] in flags. Nil defines none, and leaves Object as it is.
//
// If there are several kinds of agents, it uses the kind of Kind or Object, or else the first.
func (p Parts) FillAgent(cfg *agent.Config, flags *flag.FlagSet) error {
	return assembly.Collect(p).FillAgent(cfg, flags)
}

// holder gives package assembly access to the contents of a part, and keeps them out of this package's API.
type holder = assembly.Holder

// kindOf returns nil for a nil interface too.
func kindOf(t kind.AnyType) *kind.Kind {
	if t == nil {
		return nil
	}
	return t.Kind()
}
