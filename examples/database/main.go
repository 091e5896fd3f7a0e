// Database runs Redis as an ordered set: one primary and its replicas, each with its data on a machine of its own. README.md has the
// commands, and explains which writes can be lost.
package main

import (
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/runtime/process"
)

type (
	// Member is one Redis server.
	Member     = kind.Object[MemberSpec, MemberStatus]
	MemberSpec struct {
		Secret        string `json:"secret"` // has the key PASSWORD
		MaxMemory     string `json:"maxMemory"`
		GiveUpSeconds int32  `json:"giveUpSeconds,omitempty"` // for which a lost machine is awaited; 0 means until an operator decides
	}
	MemberStatus struct {
		agent.UnitStatus `json:",inline"`
		Primary          bool `json:"primary,omitempty"`
	}
)

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("db.example.com/v1", "Machine")).ClusterScoped()
	members  = kind.Must(kind.Define[MemberSpec, MemberStatus]("db.example.com/v1", "Member")).With(kind.Strategy{Columns: []kind.Column{
		{Name: "Primary", Type: "boolean", Additional: true, Cell: func(m kind.Instance, _ time.Time) any { return isPrimary(m.(*Member)) }},
		{Name: "Address", Additional: true, Cell: func(m kind.Instance, _ time.Time) any { return m.(*Member).Status.Address("redis") }},
	}})
	databases = kind.Must(agent.DefineSet[MemberSpec](members.Kind(), "Database"))
)

// isPrimary reports whether clients can try to write to a member. Redis may keep running while its agent is lost, so that member counts
// too. If another has taken over, it rejects writes, and clients prefer the one that is ready.
func isPrimary(m *Member) bool {
	return m.Status.Primary && m.Status.Phase == agent.Running && m.Status.Ready
}

func needs(m *Member) agent.Needs {
	n := agent.Needs{
		Policy:  agent.Policy{OnLost: agent.Stay, Restart: agent.Always, GraceSeconds: 30},
		Data:    agent.Data{Keep: true, GiveUpAfter: time.Duration(m.Spec.GiveUpSeconds) * time.Second},
		Ports:   []agent.Port{{Name: "redis"}},
		Spread:  []agent.Spread{{Max: 1}},
		Peers:   true,
		Secrets: []string{m.Spec.Secret},
	}
	if m.Status.Primary {
		n.DeletionCost = 1 // it is replaced last
	}
	return n
}

// describe starts Redis as a replica of itself, so that it accepts no writes before keepRole has made it the primary.
func describe(m *Member) container.Spec {
	ip, port, _ := net.SplitHostPort(m.Status.Address("redis")) // empty until the member is bound
	return container.Spec{
		Command: []string{"sh", "-c", `exec redis-server "$@" --requirepass "${PASSWORD:?}" --masterauth "$PASSWORD"`, "redis"},
		Args: []string{
			"--bind", ip, "--port", port, "--replica-announce-ip", ip, "--replicaof", ip, port,
			"--dir", "data", "--appendonly", "yes", "--appendfsync", "always", "--maxmemory", m.Spec.MaxMemory,
			"--min-replicas-to-write", "1", "--repl-diskless-sync-delay", "0",
		},
		Secrets:  []container.Secret{{Name: m.Spec.Secret}},
		Mounts:   []container.Mount{{Path: "data", Data: true}},
		Outlives: true,
	}
}

func main() {
	process.Main()
	runner := container.Runner(&container.Host{}, members, describe)
	runner.Probes = probes
	runner.BeforeStop = handOver
	runner.OfflineSecrets = true
	parts := app.Parts{app.Agents(machines), app.Units(members).WithNeeds(needs).WithSets(databases).WithRunner(runner)}

	commands := cli.New(cli.App{Name: "database", Config: &controlplane.Config{Parts: parts}, Kubeconfig: "kubeconfig"})
	proxy := &cobra.Command{Use: "proxy DATABASE IP:PORT", Short: "Serve a database's primary at one address", Args: cobra.ExactArgs(2)}
	commands.Root.AddCommand(commands.WithClient(proxy, servePrimary))
	cli.Main(commands.Root)
}
