package agent_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// A narrowJob holds only some of the jobs that the control plane accepts.
type (
	narrowSpec struct {
		Needs   agent.Needs `json:"needs"`
		Seconds int16       `json:"seconds,omitempty"`
		Lingers *rejecting  `json:"lingers,omitempty"`
		Fails   *struct{}   `json:"fails,omitempty"`
	}
	narrowStatus struct {
		agent.UnitStatus `json:",inline"`
		Port             int8 `json:"port,omitempty"`
	}
	rejecting  struct{}
	narrowJob  = kind.Object[narrowSpec, narrowStatus]
	narrowTask = agent.Task[*narrowJob]
)

func (*rejecting) UnmarshalJSON([]byte) error { return errors.New("no job lingers") }

const (
	tooWide      = 1 << 20
	cannotDecode = "the agent cannot decode the unit"
)

var narrowJobs = kind.Must(kind.Define[narrowSpec, narrowStatus]("example.com/v1", "Job"))

// narrow gives an agent a runner of narrowJobs. Each records its spec's Seconds, and runs until it is stopped.
func (f *farm) narrow(adjust ...func(*agent.Runner[*narrowJob])) func(*agent.Config) {
	r := agent.Runner[*narrowJob]{Kind: narrowJobs, Run: func(ctx context.Context, t *narrowTask) error {
		f.record(fmt.Sprintf("+%s:%d", t.Unit.Name, t.Unit.Spec.Seconds))
		defer f.record("-" + t.Unit.Name)
		<-ctx.Done()
		return nil
	}}
	for _, change := range adjust {
		change(&r)
	}
	return func(cfg *agent.Config) {
		cfg.Runners = []agent.AnyRunner{r, agent.Runner[*job]{Kind: daemons, Run: f.runJob}}
	}
}

func (f *farm) setSeconds(seconds int) {
	require.NoError(f.t, f.edit(func(s *jobSpec) { s.Seconds = seconds }))
}

func (f *farm) setPort(port int) {
	_, err := f.jobs().MutateStatus(f.t.Context(), "default", "j", func(j *job) error {
		j.Status.Port = port
		return nil
	})
	require.NoError(f.t, err)
	pass(time.Second)
}

// requireReported checks that the status of a job, an event and its explanation give the reason why it cannot be decoded.
func (f *farm) requireReported(name, why string) {
	f.t.Helper()
	pass(2 * time.Second)
	j := f.job(name)
	require.Equal(f.t, unitstate.ReasonPrepareFailed, j.Status.Reason)
	require.Contains(f.t, j.Status.Message, cannotDecode)
	require.Contains(f.t, j.Status.Message, why)
	require.Contains(f.t, strings.Join(f.events(), "\n"), j.Status.Message)
	explanation, err := f.cp.ExplainObject(f.t.Context(), j)
	require.NoError(f.t, err)
	require.Contains(f.t, explanation.String(), why)
}

func (f *farm) requireGone(name string) {
	f.t.Helper()
	_, err := f.jobs().Get(f.t.Context(), "default", name)
	require.True(f.t, apierrors.IsNotFound(err), "%v", err)
}

// keepInWorkDir writes a file to the work directory of an agent's only job.
func keepInWorkDir(t *testing.T, h *host) (path string) {
	dirs, err := filepath.Glob(filepath.Join(h.cfg.DataDir, "units", "jobs.example.com", "*", "work"))
	require.NoError(t, err)
	require.Len(t, dirs, 1)
	path = filepath.Join(dirs[0], "progress")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	return path
}

func TestAnUndecodableUnitFailsAlone(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", f.narrow())
		for why, spec := range map[string]jobSpec{"seconds": {Seconds: tooWide}, "lingers": {Lingers: 1}, "fails": {Fails: true}} {
			f.submit(why, spec)
			f.requireState(why, agent.Failed, "a")
			f.requireReported(why, "spec."+why)
		}
		f.submit("j", jobSpec{Seconds: 1})
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "seconds"))
		pass(time.Second)
		f.requireGone("seconds")
		require.NoError(t, a.stop())
		f.boot(a.cfg) // its first list includes them
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
		pass(2 * time.Minute)
		f.expect("+j:1", "-j", "+j:1", "-j")
		require.Empty(t, f.machineProblem())
	})
}

func TestAnUndecodableUnitOnALaterPage(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", f.narrow(func(r *agent.Runner[*narrowJob]) {
			r.Run = func(context.Context, *narrowTask) error { return nil }
		}))
		for i := range 500 {
			_, err := f.jobs().Create(t.Context(), newJob(fmt.Sprint("early-", i), jobSpec{}))
			require.NoError(t, err)
		}
		pass(time.Minute)
		f.submit("late", jobSpec{Seconds: tooWide})
		require.NoError(t, a.stop())
		f.boot(a.cfg)
		f.submit("j", jobSpec{})
		f.requireState("j", agent.Succeeded, "a")
	})
}

func TestARunningUnitOutlastsAnUndecodableSpec(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", f.narrow(func(r *agent.Runner[*narrowJob]) {
			r.Run = both(r.Run, func(ctx context.Context, t *narrowTask) error {
				for unit := range t.Changes(ctx) {
					if unit.Spec.Seconds == 0 {
						f.record("an empty spec")
					}
				}
				return nil
			})
			r.Prepare = func(_ context.Context, t *narrowTask) error {
				f.record(fmt.Sprint("prepare ", t.Unit.Spec.Seconds))
				return nil
			}
		}))
		f.submit("j", jobSpec{Seconds: 1, Needs: agent.Needs{Policy: agent.Policy{Restart: agent.Always}}})
		file := keepInWorkDir(t, a)
		f.setSeconds(tooWide)
		f.requireReported("j", "spec.seconds")
		f.submit("other", jobSpec{Seconds: 5})
		_, err := client.For(f.cp.Client(), daemons).Create(t.Context(), newJob("daemon", jobSpec{})) // its start lists the jobs
		require.NoError(t, err)
		pass(5 * time.Minute)
		f.expect("prepare 1", "+j:1", "prepare 5", "+other:5", "+daemon@a")
		require.True(t, f.job("j").Status.Available())
		require.Zero(t, f.job("j").Status.Keelson.FollowedGeneration)

		f.setSeconds(1)
		f.expect()
		require.Empty(t, f.job("j").Status.Message)
		f.setSeconds(tooWide)
		f.setSeconds(2)
		f.expect("prepare 2", "-j", "+j:2")
		require.Empty(t, f.job("j").Status.Reason)
		require.FileExists(t, file)
	})
}

// both runs two functions concurrently.
func both(first, second func(context.Context, *narrowTask) error) func(context.Context, *narrowTask) error {
	return func(ctx context.Context, t *narrowTask) error {
		result := make(chan error)
		go func() { result <- first(ctx, t) }()
		return errors.Join(second(ctx, t), <-result)
	}
}

func TestAnUndecodableUnitStops(t *testing.T) {
	stops := map[string]func(*testing.T, *farm){
		"deleted": func(t *testing.T, f *farm) {
			require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
			pass(time.Second)
			f.requireGone("j")
		},
		"canceled": func(t *testing.T, f *farm) {
			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
			f.requireState("j", agent.Canceled, "a")
			require.Equal(t, tooWide, f.job("j").Status.Port)
		},
		"suspended": func(t *testing.T, f *farm) {
			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
			f.requireState("j", agent.Waiting, "")
		},
		"evicted": func(t *testing.T, f *farm) {
			fence := f.job("j").Status.Fence
			_, err := f.jobs().MutateStatus(t.Context(), "default", "j", func(j *job) error {
				j.Status.Phase = agent.Stopping
				return nil
			})
			require.NoError(t, err)
			pass(5 * time.Second)
			f.requireState("j", agent.Bound, "a")
			require.Greater(t, f.job("j").Status.Fence, fence)
			require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
			pass(time.Second)
			f.requireGone("j")
		},
	}
	for name, stop := range stops {
		for _, onLost := range []agent.LossPolicy{agent.Stay, agent.Exclusive} {
			t.Run(name+" "+string(onLost), func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					f.host("a", f.narrow())
					f.submit("j", withPolicy(agent.Policy{OnLost: onLost}))
					f.setSeconds(tooWide)
					f.setPort(tooWide)
					f.expect("+j:0")
					stop(t, f)
					f.expect("-j")
				})
			})
		}
	}
}

func TestAnUndecodableStatusIsKept(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		update, updated := make(chan struct{}), make(chan error, 1)
		f.host("a", f.narrow(func(r *agent.Runner[*narrowJob]) {
			r.Run = func(ctx context.Context, t *narrowTask) error {
				<-update
				updated <- t.UpdateStatus(ctx, func(j *narrowJob) { j.Status.Port = 1 })
				return nil
			}
		}))
		f.submit("j", jobSpec{})
		f.setPort(tooWide)
		close(update)
		pass(time.Second)
		require.Len(t, updated, 1)
		require.ErrorContains(t, <-updated, "decode jobs.example.com default/j: status.port")
		f.requireState("j", agent.Succeeded, "a")
		require.Equal(t, tooWide, f.job("j").Status.Port)
		require.Empty(t, f.job("j").Status.Message)
	})
}

func TestAWriteOfTheAgentMakesAUnitUndecodable(t *testing.T) {
	for written, want := range map[agent.Phase]agent.Phase{agent.Running: agent.Bound, agent.Succeeded: agent.Succeeded} {
		t.Run(string(written), func(t *testing.T) {
			widen := admission.Plugin{Name: "widen", Mutate: func(_ context.Context, r *admission.Request) error {
				if j, ok := r.Object.(*job); ok && j.Name == "j" && j.Status.Phase == written {
					j.Status.Port = tooWide
				}
				return nil
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a", f.narrow(func(r *agent.Runner[*narrowJob]) {
					r.Run = func(context.Context, *narrowTask) error { return nil }
				}))
				f.submit("j", jobSpec{})
				pass(time.Minute)
				f.submit("other", jobSpec{})
				f.requireState("other", agent.Succeeded, "a")
				f.requireState("j", want, "a")
				require.EqualValues(t, 1, f.job("j").Status.Starts)
				require.Equal(t, tooWide, f.job("j").Status.Port)
				if want == agent.Bound {
					f.requireReported("j", "status.port")
				}
			}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{widen} })
		})
	}
}

func TestAnUndecodableUnitKeepsItsLastingData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", f.narrow(func(r *agent.Runner[*narrowJob]) {
			r.Run = func(ctx context.Context, t *narrowTask) error {
				f.record(fmt.Sprint("has its file: ", errors.Is(os.Mkdir(filepath.Join(t.DataDir, "file"), 0o700), os.ErrExist)))
				<-ctx.Done()
				return nil
			}
		}))
		f.submit("j", jobSpec{Needs: agent.Needs{Data: agent.Data{Keep: true}}})
		f.setSeconds(tooWide)
		for _, suspended := range []bool{true, false} {
			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = suspended }))
			pass(5 * time.Minute)
		}
		f.requireReported("j", "spec.seconds")
		f.setSeconds(1)
		f.expect("has its file: false", "has its file: true")
	})
}

func TestAUnitThatHasRunWaitsUntilItCanBeDecoded(t *testing.T) {
	for _, onLost := range []agent.LossPolicy{agent.Move, agent.Stay} {
		t.Run(string(onLost), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.host("a")
				f.submit("j", jobSpec{Seconds: tooWide, Needs: agent.Needs{Policy: agent.Policy{OnLost: onLost}}})
				file := keepInWorkDir(t, a)
				f.crash(a)
				f.expect("+j@a", "-j@a")

				f.narrow()(&a.cfg) // it cannot read the saved unit either
				f.boot(a.cfg)
				f.setCut(false, "a")
				pass(3 * time.Minute)
				f.requireState("j", agent.Bound, "a")
				f.requireReported("j", "spec.seconds")
				f.setSeconds(7)
				f.expect("+j:7")
				require.FileExists(t, file)
			})
		})
	}
}

func TestAStayUnitStartsOfflineWithItsLastDecodedSpec(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", f.narrow())
		f.submit("j", jobSpec{Seconds: 3, Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}}})
		f.setSeconds(tooWide)
		f.crash(a)
		f.boot(a.cfg)
		pass(10 * time.Second)
		f.setCut(false, "a")
		pass(time.Minute)
		f.expect("+j:3", "-j", "+j:3")
		f.requireState("j", agent.Running, "a")
		f.requireReported("j", "spec.seconds")
	})
}

func TestAdoptionOfAnUndecodableRun(t *testing.T) {
	for _, corrected := range []bool{true, false} {
		t.Run(fmt.Sprint("corrected=", corrected), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.outlivingHost(func(ctx context.Context, _ *task) error {
					<-ctx.Done()
					return nil
				})
				f.submit("j", jobSpec{Seconds: tooWide})
				f.narrow(func(r *agent.Runner[*narrowJob]) {
					private.Of(r).Backend = bareBackend{}
					r.Run = func(ctx context.Context, t *narrowTask) error {
						f.record(fmt.Sprintf("adopted=%t stops=%t %d", agentapi.RunOf(ctx).Adopted(), ctx.Err() != nil, t.Unit.Spec.Seconds))
						<-ctx.Done()
						return nil
					}
				})(&a.cfg)
				for range 2 {
					require.NoError(t, a.stop())
					a = f.boot(a.cfg)
				}
				f.requireReported("j", "spec.seconds")
				f.expect()
				if corrected {
					f.setSeconds(7)
					f.expect("adopted=true stops=false 7")
					require.Empty(t, f.job("j").Status.Message)
					return
				}
				require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
				pass(time.Second)
				f.expect("adopted=true stops=true 0")
				f.requireGone("j")
			})
		})
	}
}

func TestAnUndecodablePeerIsListed(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", f.narrow(func(r *agent.Runner[*narrowJob]) {
			r.Run = func(ctx context.Context, t *narrowTask) error {
				peers, err := t.Peers(ctx)
				for _, peer := range peers {
					f.record(fmt.Sprintf("%s@%s:%d", peer.Name, peer.Status.Agent, peer.Spec.Seconds))
				}
				return err
			}
		}))
		needs := agent.Needs{Gang: "pair", GangSize: 2, Peers: true}
		f.submit("bad", jobSpec{Needs: needs, Seconds: tooWide})
		f.submit("good", jobSpec{Needs: needs, Seconds: 1})
		pass(5 * time.Second)
		f.expect("bad@a:0", "good@a:1")
	})
}

func TestAnAgentWhoseOwnObjectIsUndecodable(t *testing.T) {
	type spec struct {
		State int `json:"state,omitempty"`
	}
	narrowMachines := kind.Must(kind.Define[spec, machineStatus]("example.com/v1", "Machine")).ClusterScoped()
	inFarm(t, func(t *testing.T, f *farm) {
		m := machines.New()
		m.Name, m.Spec.State = "a", "new"
		_, err := client.For(f.cp.Client(), machines).Create(t.Context(), m)
		require.NoError(t, err)
		own := narrowMachines.New()
		own.Name, own.Status.GPUs = "a", 1
		f.host("a", func(cfg *agent.Config) { cfg.Kind, cfg.Object = narrowMachines.Kind(), own }, withRunner(agent.Runner[*job]{
			Run: func(ctx context.Context, t *task) error {
				_, err := t.Agent(ctx)
				return err
			},
		}))
		f.submit("j", withPolicy(agent.Policy{}))
		f.requireState("j", agent.Failed, "a")
		require.Contains(t, f.job("j").Status.Message, "decode machines.example.com a: spec.state")
		require.Equal(t, "new", f.machine("a").Spec.State)
	})
}
