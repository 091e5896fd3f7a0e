package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

const freePort = "127.0.0.1:0"

// fleet is a control plane and its load generators.
type fleet struct {
	meter
	configs     []MemberConfig // of meter.processes
	credentials Credentials
	simulated   int // how many of the agents

	empty  footprint // before the first join
	census Census    // after the place step
	atRest cost
}

func measureFleet(ctx context.Context, p *plan, size int, t *table) error {
	f := &fleet{meter: meter{plan: p, size: size, table: t}, simulated: max(0, size-p.real)}
	return f.run(ctx, f.simulate, f.join, f.place, f.rest, f.serveTraffic, f.runJobs, f.killLeader, f.verify)
}

// run starts the processes, takes the steps, and removes everything again.
func (f *fleet) run(ctx context.Context, steps ...func(context.Context) error) error {
	dir, dirErr := os.MkdirTemp(f.dir, "fleet-")
	defer os.RemoveAll(dir)
	agentDir, agentDirErr := os.MkdirTemp(f.agentDir, "fleet-agents-")
	defer os.RemoveAll(agentDir)
	if err := errors.Join(dirErr, agentDirErr); err != nil {
		return err
	}
	defer f.close()
	if err := f.startMembers(ctx, dir); err != nil {
		return err
	}
	if err := f.startGenerators(ctx, agentDir); err != nil {
		return err
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (f *fleet) startMembers(ctx context.Context, dir string) (err error) {
	cfg := MemberConfig{Dir: filepath.Join(dir, "member-1"), API: freePort, Connections: f.size, Timeout: f.timeout}
	if f.traffic > 0 {
		cfg.Connections *= 4 // so that every member invites its own tunnels
	}
	transport := "TCP"
	if f.shared || cfg.Connections+spareConnections+spareFiles > hostnet.MaxFiles() {
		cfg.Trunks, transport = freePort, "own TLS over shared sockets"
	}
	f.report("members", "%d", f.members)
	f.report("agents' connections", "%s", transport)
	if err := f.startMember(ctx, cfg); err != nil {
		return err
	}
	if f.credentials, err = call[Credentials](ctx, f.processes[0], "Credentials", none{}); err != nil {
		return err
	}
	for i := 2; i <= f.members; i++ {
		name := fmt.Sprintf("member-%d", i)
		cfg.Dir = filepath.Join(dir, name)
		cfg.Join = controlplane.JoinConfig{Name: name, Servers: []string{f.credentials.Admin.Server}, CAHash: f.credentials.CAHash}
		if cfg.Join.Token, err = call[string](ctx, f.processes[0], "MemberToken", none{}); err != nil {
			return err
		}
		if err := f.startMember(ctx, cfg); err != nil {
			return err
		}
	}
	f.empty, err = f.footprint(ctx)
	return err
}

func (f *fleet) startMember(ctx context.Context, cfg MemberConfig) error {
	p, err := measure.Start()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, f.patience)
	defer cancel()
	cfg, err = call[MemberConfig](ctx, p, "Open", cfg)
	f.processes = append(f.processes, p)
	f.configs = append(f.configs, cfg)
	return err
}

func (f *fleet) startGenerators(ctx context.Context, dir string) error {
	files := (f.size - f.simulated) * filesPerAgent
	if f.traffic > 0 {
		files += f.size * (1 + 3*f.members) // the unit's listener, and for each member a tunnel and both ends of a connection
	}
	if f.configs[0].Trunks == "" {
		files += f.simulated
	}
	count := 1 + files/hostnet.MaxFiles()
	for range count {
		p, err := measure.Start()
		if err != nil {
			return err
		}
		f.generators = append(f.generators, p)
		cfg := GeneratorConfig{Dir: dir, Members: f.configs, Credentials: f.credentials, Timeout: f.timeout, Generators: count}
		if _, err := call[none](ctx, p, "Configure", cfg); err != nil {
			return err
		}
	}
	return nil
}

func (f *fleet) close() {
	for _, p := range slices.Concat(f.processes, f.generators) {
		kill(p)
	}
}

func (f *fleet) status(ctx context.Context) (Status, error) {
	return call[Status](ctx, f.processes[0], "Status", none{})
}

// sum adds up what a method of the load generators counts.
func (f *fleet) sum(ctx context.Context, method string) (total int, err error) {
	for _, p := range f.generators {
		n, err := call[int](ctx, p, method, none{})
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

func connect(k https.Kubeconfig) (*https.Client, error) {
	return https.New(https.Config{Server: k.Server, ServerName: k.ServerName, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData})
}
