package agent_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// responseLoss makes an agent miss the response to its report of a phase, although the control plane stores the report.
type responseLoss struct {
	phase   agent.Phase
	pending atomic.Bool // the report has not arrived yet
	active  atomic.Bool // the agent receives nothing
}

func (l *responseLoss) plugin() admission.Plugin {
	return admission.Plugin{Name: "lose", Mutate: func(_ context.Context, r *admission.Request) error {
		j, ok := r.Object.(*job)
		agentWritesPhase := ok && j.Status.Phase == l.phase && strings.HasPrefix(r.User.Name, "system:agent:")
		if agentWritesPhase && l.pending.Swap(false) {
			l.active.Store(true)
		}
		return nil
	}}
}

func (l *responseLoss) install(cfg *agent.Config) {
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &lossyConn{Conn: conn, loss: l}, nil
	}
}

// run submits the job j, and breaks the connection of the agent a after the response is lost.
func (l *responseLoss) run(f *farm, spec jobSpec) {
	l.pending.Store(true)
	f.submit("j", spec)
	require.True(f.t, l.active.Load())
	f.requireState("j", l.phase, "a")
	f.setCut(true, "a")
	l.active.Store(false)
	f.setCut(false, "a")
	pass(10 * time.Second)
}

type lossyConn struct {
	net.Conn
	loss *responseLoss
}

func (c *lossyConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || !c.loss.active.Load() {
			return n, err
		}
	}
}

func TestLostResponseNeitherRepeatsNorLosesAJob(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		phase         agent.Phase
		output        string
		dropsNoOutput bool
	}{
		"start":   {phase: agent.Running, output: "ok\n"},
		"outcome": {phase: agent.Succeeded, output: "ok\n"},
		"outcome without output, which is dropped": {phase: agent.Succeeded, dropsNoOutput: true},
	} {
		t.Run(name, func(t *testing.T) {
			loss := &responseLoss{phase: c.phase}
			drop := admission.Plugin{Name: "drop", Mutate: func(_ context.Context, r *admission.Request) error {
				if j, ok := r.Object.(*job); ok && c.dropsNoOutput && j.Status.Keelson != nil {
					j.Status.Keelson.NoOutput = false
				}
				return nil
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.host("a", loss.install, withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
					f.record("run")
					_, err := fmt.Fprint(t.Log, c.output)
					return err
				}}))
				loss.run(f, withPolicy(agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}))
				f.requireState("j", agent.Succeeded, "a")
				require.EqualValues(t, 1, f.job("j").Status.Starts)

				require.NoError(t, a.stop())
				require.Equal(t, c.output, f.output(nil), "without the agent")
				f.boot(a.cfg)
				f.expect("run")
			}, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, loss.plugin(), drop) })
		})
	}
}
