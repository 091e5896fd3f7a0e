// Gameservers keeps fleets of UDP game servers running on hosts, allocates them to matches, and rolls out new versions without stopping
// a match. See docs/sets.md.
package main

import (
	"flag"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
)

type (
	// Host is a machine that runs game servers.
	Host       = kind.Object[struct{}, HostStatus]
	HostStatus struct {
		IP    string `json:"ip"`
		Slots int64  `json:"slots"`
	}

	// Server is one process of the game. It hosts one match, and then exits.
	Server     = kind.Object[ServerSpec, ServerStatus]
	ServerSpec struct {
		Version string `json:"version"`
		Match   string `json:"match,omitempty"` // set by the claim
	}
	ServerStatus struct {
		agent.UnitStatus `json:",inline"`
		Address          string `json:"address,omitempty"`
		Match            string `json:"match,omitempty"` // of a server that an earlier release has allocated
	}
)

var (
	hosts   = kind.Must(kind.Define[struct{}, HostStatus]("games.example.com/v1", "Host")).ClusterScoped()
	servers = kind.Must(kind.Define[ServerSpec, ServerStatus]("games.example.com/v1", "Server"))
	fleets  = kind.Must(agent.DefineSet[ServerSpec](servers.Kind(), "Fleet"))

	serverUnits = app.Units(servers).WithNeeds(needs).WithSets(fleets)
)

func offer(h *Host) agent.Offer {
	return agent.Offer{Resources: agent.Resources{"slots": h.Status.Slots}}
}

func needs(s *Server) agent.Needs {
	n := agent.Needs{
		Resources: agent.Resources{"slots": 1},
		Policy:    agent.Policy{MaxStarts: 1, ReportsReady: true}, // an idle server whose host is lost fails, and its fleet replaces it
		Busy:      s.Status.Match != "",                           // a claimed server is busy anyway
	}
	if s.Labels[agent.ClaimLabel] != "" {
		n.Policy.OnLost = agent.Stay // players may still reach a host that the control plane has lost
	}
	return n
}

func flags(f *flag.FlagSet, host *Host) {
	f.StringVar(&host.Status.IP, "ip", "127.0.0.1", "address at which players reach this host")
	f.Int64Var(&host.Status.Slots, "slots", 10, "how many servers this host runs")
}

func main() {
	host := hosts.New()
	plane := controlplane.Config{Parts: app.Parts{
		app.Agents(hosts).WithOffer(offer).WithFlags(flags),
		serverUnits.WithRun(serverRunner{host}.run),
		matches,
	}}
	commands := cli.New(cli.App{Name: "gameservers", Config: &plane, Agent: &agent.Config{Object: host}, Kubeconfig: "kubeconfig"})
	commands.Root.AddCommand(allocateCommand(), gameCommand())
	cli.Main(commands.Root)
}
