package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Member is the role of a control plane.
type Member struct {
	plane                     *controlplane.ControlPlane
	watchers                  sync.Map // by user name
	ready, running, succeeded atomic.Int64
}

// MemberConfig describes a Member.
type MemberConfig struct {
	Dir         string
	API         string // the address to listen on
	Trunks      string // the address for shared sockets; empty means none
	Connections int    // those of agents
	Timeout     time.Duration
	Join        controlplane.JoinConfig
}

// Open starts the control plane and waits until it is ready. It returns the configuration with the ports filled in, for a restart.
func (m *Member) Open(cfg MemberConfig, actual *MemberConfig) error {
	logger, err := warnings()
	if err != nil {
		return err
	}
	plane := controlplane.Config{
		DataDir: cfg.Dir, Listen: cfg.API, Join: cfg.Join, Logger: logger,
		Authorizers:    []authz.Authorizer{authz.Func(m.noteWatcher)},
		MaxConnections: cfg.Connections + spareConnections,
		Kinds:          []*kind.Kind{machines.Kind(), jobs.Kind(), jobSets.Kind()},
		Agents:         []controlplane.Agents{pool(cfg.Timeout)},
	}
	if cfg.Trunks != "" {
		direct, directErr := net.Listen("tcp", cfg.API)
		trunks, trunksErr := net.Listen("tcp", cfg.Trunks)
		if err := errors.Join(directErr, trunksErr); err != nil {
			return err
		}
		plane.Listen, plane.Listener = "", newTrunkListener(direct, trunks)
		cfg.Trunks = trunks.Addr().String()
	}
	if m.plane, err = controlplane.New(plane); err != nil {
		return err
	}
	background("control plane", m.plane.Run)
	if err := m.plane.Ready(context.Background()); err != nil {
		return err
	}
	c := m.plane.Client()
	count(c, machines, &m.ready, func(m *machine) bool { return agent.Ready(m) })
	count(c, jobs, &m.running, func(j *job) bool { return j.Spec.Resident && j.Status.Phase == agent.Running })
	count(c, jobs, &m.succeeded, func(j *job) bool { return j.Status.Phase == agent.Succeeded })
	cfg.API = m.plane.URL()[len("https://"):]
	*actual = cfg
	return nil
}

// count keeps n at the number of matching objects, at a constant cost for each change.
func count[T interface {
	kind.Instance
	comparable
}](c client.Client, t kind.Type[T], n *atomic.Int64, matches func(T) bool) {
	informer := controller.NewInformer(c, t, controller.InformerConfig{})
	informer.OnChange(func(old, now T) {
		var absent T
		if old != absent && matches(old) {
			n.Add(-1)
		}
		if now != absent && matches(now) {
			n.Add(1)
		}
	})
	background("informer", informer.Run)
}

// Credentials admit agents and the administrator.
type Credentials struct {
	CAHash, AgentToken string
	Admin              https.Kubeconfig
}

// Credentials creates credentials.
func (m *Member) Credentials(_ none, out *Credentials) error {
	ctx := context.Background()
	var errs [3]error
	out.CAHash, errs[0] = m.plane.CAHash(ctx)
	out.AgentToken, errs[1] = m.plane.AgentToken(ctx, machines.Kind(), 24*time.Hour)
	out.Admin, errs[2] = m.plane.Kubeconfig(ctx)
	return errors.Join(errs[:]...)
}

// Issued is the identity of a simulated agent.
type Issued struct {
	Number           int
	ID               agentapi.ID
	Certificate, Key []byte
}

// Issue creates the identity of the simulated agent with a number.
func (m *Member) Issue(number int, out *Issued) error {
	id := agentapi.ID{Resource: machines.Kind().String(), Name: machineName(number), Instance: fmt.Sprintf("%032x", number)}
	k, err := m.plane.KubeconfigFor(context.Background(), authn.User{Name: id.User(), Groups: id.Groups()})
	*out = Issued{Number: number, ID: id, Certificate: k.CertData, Key: k.KeyData}
	return err
}

// MemberToken creates a token for another member.
func (m *Member) MemberToken(_ none, token *string) (err error) {
	*token, err = m.plane.MemberToken(context.Background(), time.Hour)
	return err
}

// Status is what a member knows about the cluster.
type Status struct {
	Ready, Running, Succeeded int // agents, resident units and jobs
	Revision                  int64
	Leader                    bool
}

// Status is cheap enough to be polled during a measurement.
func (m *Member) Status(_ none, out *Status) error {
	s, err := m.plane.Store(context.Background())
	if err != nil {
		return err
	}
	status, err := s.Status(context.Background())
	*out = Status{
		Ready: int(m.ready.Load()), Running: int(m.running.Load()), Succeeded: int(m.succeeded.Load()),
		Revision: status.Revision, Leader: status.Leader,
	}
	return err
}

// noteWatcher is an authorizer without an opinion.
func (m *Member) noteWatcher(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if a.Verb == "watch" && a.Resource == jobs.Kind().Plural && len(a.Fields) > 0 {
		m.watchers.Store(a.User.Name, nil)
	}
	return authz.Decision{}, nil
}

// Watchers lists the agents that have asked this process for a watch of their units.
func (m *Member) Watchers(_ none, names *[]string) error { //nolint:unparam // net/rpc requires the error
	for name := range m.watchers.Range {
		*names = append(*names, name.(string))
	}
	return nil
}

// Census has a value for each agent that changes if it is declared lost, even briefly, and one for each resident unit that changes if it is
// moved or restarted.
type Census struct{ Agents, Units map[string]string }

// Census lists the fleet.
func (m *Member) Census(_ none, out *Census) error {
	agents, agentsErr := client.For(m.plane.Client(), machines).List(context.Background())
	units, unitsErr := client.For(m.plane.Client(), jobs).List(context.Background())
	*out = Census{Agents: map[string]string{}, Units: map[string]string{}}
	for _, a := range agents.Items {
		out.Agents[a.Name] = a.ResourceVersion // only its ready label is ever written
	}
	for _, u := range units.Items {
		if s := u.Status; u.Spec.Resident {
			out.Units[u.Name] = fmt.Sprintln(s.Agent, s.Fence, s.Starts, s.Phase)
		}
	}
	return errors.Join(agentsErr, unitsErr)
}
