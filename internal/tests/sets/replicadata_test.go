package sets_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

const disposableData = "agent.keelson.dev/disposable-data"

func TestReplicasKeepOnlyDataThatIsDisposable(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		all := client.For(f.Client(), sets)
		create := func(name string, spec setSpec, disposable string) error {
			s := newSet(spec)
			s.Name, s.Spec.Template.Spec.Needs = name, keepsData
			if disposable != "" {
				s.Annotations = map[string]string{disposableData: disposable}
			}
			_, err := all.Create(t.Context(), s)
			return err
		}
		edit := func(name string, change func(*set)) error {
			_, err := all.Mutate(t.Context(), "default", name, func(s *set) error {
				change(s)
				return nil
			})
			return err
		}
		const remedy = "set spec.ordered"
		require.ErrorContains(t, create("plain", setSpec{}, ""), remedy)
		require.ErrorContains(t, create("plain", setSpec{Replicas: new(int32(0))}, ""), disposableData)
		require.ErrorContains(t, create("plain", setSpec{}, "yes"), `"true"`)
		require.ErrorContains(t, create("ordered", setSpec{Ordered: true}, "true"), "remove this annotation")
		for name, spec := range map[string]setSpec{
			"ordered": {Ordered: true}, "per-agent": {PerAgent: true}, "array": {Completions: new(int32(1))},
			"pool": {Spare: &agent.Spare{Units: *amount("1"), Max: 2}},
		} {
			require.NoError(t, create(name, spec, ""), name)
		}
		require.NoError(t, create("cache", setSpec{}, "true"))
		f.submit(setSpec{})

		require.ErrorContains(t, edit("web", func(s *set) { s.Spec.Template.Spec.Needs.Data.Keep = true }), remedy)
		require.ErrorContains(t, edit("pool", func(s *set) { s.Spec.Spare = nil }), remedy)
		require.ErrorContains(t, edit("cache", func(s *set) { s.Annotations = nil }), remedy)
	})
}

// storedSet is a set of two replicas with lasting data, which the API no longer accepts.
type storedSet struct {
	*farm
	agents map[string]*agenttest.Agent
	crash  chan struct{} // fails one unit
	hidden *atomic.Bool  // the template's Needs do not show the data

	mu   sync.Mutex
	dirs map[string]bool // that units have used
}

func withStoredSet(t *testing.T, test func(*testing.T, *storedSet)) {
	var admits atomic.Bool
	hideData := func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*server]{Kind: servers, Sets: sets.Kind(), Needs: func(s *server) agent.Needs {
			needs := needsOf(s)
			isSample := strings.HasSuffix(s.Name, "-xxxxx")
			needs.Data.Keep = needs.Data.Keep && (!isSample || !admits.Load())
			return needs
		}}
	}
	inFarm(t, func(t *testing.T, f *farm) {
		s := &storedSet{
			farm: f, agents: map[string]*agenttest.Agent{}, crash: make(chan struct{}), hidden: &admits, dirs: map[string]bool{},
		}
		for _, name := range []string{"a", "b", "c"} {
			s.agents[name] = f.addHostThatRuns(name, 4, s.run)
		}
		admits.Store(true)
		f.createWithNeeds(setSpec{Replicas: new(int32(2))}, keepsData)
		admits.Store(false)
		s.requireDirs(2, 2)
		test(t, s)
	}, hideData)
}

func (s *storedSet) run(ctx context.Context, task *agent.Task[*server]) error {
	if err := os.WriteFile(filepath.Join(task.DataDir, "rows"), nil, 0o600); err != nil {
		return err
	}
	s.mu.Lock()
	s.dirs[task.DataDir] = true
	s.mu.Unlock()
	_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
	select {
	case <-ctx.Done():
		return nil
	case <-s.crash:
		return errors.New("crashed")
	}
}

// requireDirs lets the set act, and checks how many directories its units have ever used, and how many of those exist.
func (s *storedSet) requireDirs(used, existing int) {
	s.t.Helper()
	s.Advance(2 * time.Minute)
	s.mu.Lock()
	dirs := slices.Collect(maps.Keys(s.dirs))
	s.mu.Unlock()
	require.Len(s.t, dirs, used)
	require.Len(s.t, slices.DeleteFunc(dirs, func(dir string) bool {
		_, err := os.Stat(filepath.Join(dir, "rows"))
		return err != nil
	}), existing)
}

func (s *storedSet) deleteUnit(unit *server) {
	require.NoError(s.t, client.For(s.Client(), servers).Delete(s.t.Context(), unit.Namespace, unit.Name))
}

func TestAStoredSetOfReplicasLosesDataOnlyByAnOrder(t *testing.T) {
	const waiting = "WaitingForDataDecision"
	t.Run("rollout", func(t *testing.T) {
		withStoredSet(t, func(t *testing.T, s *storedSet) {
			old := s.servers()
			s.change(func(spec *setSpec) { spec.Template.Spec.Version, spec.ProgressDeadlineSeconds = "2", 30 })
			s.requireDirs(2, 2)
			require.Contains(t, message(s.await(waiting), "Progressing"), "delete server web-")
			s.undisturbed(old...)

			s.deleteUnit(old[0])
			s.requireDirs(3, 2)
			require.Equal(t, map[string]int{"1": 1, "2": 1}, s.tally(version))
			s.deleteUnit(old[1])
			s.requireDirs(4, 2)
			s.await("RolloutComplete")
		})
	})
	t.Run("rollout of all units at once", func(t *testing.T) {
		withStoredSet(t, func(t *testing.T, s *storedSet) {
			s.change(func(spec *setSpec) { spec.Template.Spec.Version = "2" })
			s.requireDirs(2, 2)
			for _, unit := range s.servers() {
				s.deleteUnit(unit)
			}
			s.requireDirs(4, 2)
			require.Equal(t, map[string]int{"2": 2}, s.tally(version))
		})
	})
	t.Run("a template without data, and back", func(t *testing.T) {
		withStoredSet(t, func(_ *testing.T, s *storedSet) {
			s.change(func(spec *setSpec) { spec.Template.Spec.Needs.Data.Keep = false })
			s.requireDirs(2, 2)
			s.await(waiting)
			s.change(func(spec *setSpec) { spec.Template.Spec.Needs.Data.Keep = true })
			s.await("RolloutComplete")
		})
	})
	t.Run("drain and partition", func(t *testing.T) {
		withStoredSet(t, func(t *testing.T, s *storedSet) {
			before, name := s.tally(hostOf), s.servers()[0].Status.Agent
			s.setEvacuated(true, name)
			s.requireDirs(2, 2)
			s.setEvacuated(false, name)
			s.agents[name].Cut()
			s.requireDirs(2, 2)
			s.agents[name].Heal()
			s.requireDirs(2, 2)
			require.Equal(t, before, s.tally(hostOf))
		})
	})
	t.Run("scaling down, until the data is disposable", func(t *testing.T) {
		withStoredSet(t, func(t *testing.T, s *storedSet) {
			s.change(func(spec *setSpec) { spec.Replicas = new(int32(1)) })
			s.requireDirs(2, 2)
			require.True(t, meta.IsStatusConditionTrue(s.await(waiting).Status.Conditions, "DataInReplicas"))

			_, err := client.For(s.Client(), sets).Mutate(t.Context(), "default", "web", func(set *set) error {
				set.Annotations = map[string]string{disposableData: "true"}
				return nil
			})
			require.NoError(t, err)
			s.requireDirs(2, 1)
			require.Nil(t, meta.FindStatusCondition(s.await("RolloutComplete").Status.Conditions, "DataInReplicas"))
			s.setEvacuated(true, s.servers()[0].Status.Agent)
			s.requireDirs(3, 1)
		})
	})
	t.Run("failure", func(t *testing.T) {
		withStoredSet(t, func(t *testing.T, s *storedSet) {
			s.crash <- struct{}{}
			s.requireDirs(2, 2)
			s.await(waiting)
			units := s.servers()
			s.deleteUnit(units[slices.IndexFunc(units, func(unit *server) bool { return unit.Status.Ended() })])
			s.requireDirs(3, 2)
			require.Len(t, s.running(), 2)
		})
	})
}

func TestAStoredSetOfReplicasGetsNoDirectoryTooMany(t *testing.T) {
	scenarios := map[string]func(*testing.T, *storedSet){
		"an old unit has yet to start": func(t *testing.T, s *storedSet) {
			offer := func(slots int64) {
				for name := range s.agents {
					s.changeOffer(name, func(o *agent.Offer) { o.Resources = agent.Resources{"slots": slots} })
				}
			}
			offer(0)
			s.resizeTo(3)
			s.roll("2")
			s.Advance(2 * time.Second)
			offer(4)
			s.requireDirs(3, 3)
			require.Equal(t, map[string]int{"1": 2, "2": 1}, s.tally(version))
		},
		"the set returns from 0 in a rollout": func(t *testing.T, s *storedSet) {
			s.resizeTo(0)
			s.roll("2")
			s.deleteFirstVersion()
			observed := s.observe()
			s.resizeTo(3)
			s.requireDirs(5, 3)
			require.Equal(t, 3, observed().mostUnits)
		},
		"the only unit is deleted for a rollout": func(t *testing.T, s *storedSet) {
			s.resizeTo(1)
			s.deleteUnit(s.servers()[0])
			s.roll("2")
			s.deleteFirstVersion()
			s.requireDirs(3, 1)
			require.Equal(t, map[string]int{"2": 1}, s.tally(version))
		},
	}
	for name, scenario := range scenarios {
		for _, hidden := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, hidden=%t", name, hidden), func(t *testing.T) {
				withStoredSet(t, func(t *testing.T, s *storedSet) {
					s.hidden.Store(hidden)
					scenario(t, s)
				})
			})
		}
	}
}

func TestUnitsThatRunWithoutTheDataThatTheyNowNeedRollOutAsUsual(t *testing.T) {
	var keeps atomic.Bool
	changeNeeds := func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*server]{Kind: servers, Sets: sets.Kind(), Needs: func(s *server) agent.Needs {
			needs := needsOf(s)
			needs.Data.Keep = keeps.Load()
			return needs
		}}
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 6)
		f.create(setSpec{Replicas: new(int32(3))})
		keeps.Store(true)
		observed := f.observe()
		f.roll("2")
		f.Advance(5 * time.Second)
		require.Equal(t, 3, observed().fewestAvailable)
	}, changeNeeds)
}

func TestAnEmptySetForgetsDataThatItsTemplateNoLongerHas(t *testing.T) {
	withStoredSet(t, func(t *testing.T, s *storedSet) {
		s.resizeTo(0)
		s.change(func(spec *setSpec) { spec.Template.Spec.Needs.Data.Keep = false })
		s.deleteFirstVersion()
		stored, err := client.For(s.Client(), sets).Get(t.Context(), "default", "web")
		require.NoError(t, err)
		require.Nil(t, meta.FindStatusCondition(stored.Status.Conditions, "DataInReplicas"))
	})
}

func TestASetUnderAnOldNameWaitsBesideItsData(t *testing.T) {
	shapes := map[string]setSpec{"ordered": orderedSpec(2), "perAgent": {PerAgent: true}}
	for name, spec := range shapes {
		t.Run(name, func(t *testing.T) {
			withStoredSet(t, func(t *testing.T, s *storedSet) {
				// The first round follows the stored set, and the second one a set of the same shape.
				dirs := 2
				for range 2 {
					require.NoError(t, client.For(s.Client(), sets).Delete(t.Context(), "default", "web"))
					again := newSet(spec)
					again.Spec.Template.Spec.Needs = keepsData
					_, err := client.For(s.Client(), sets).Create(t.Context(), again)
					require.NoError(t, err)
					s.Advance(time.Minute)

					var waiting, started int
					for _, unit := range s.servers() {
						if data := unit.Status.Data(); data.Created {
							require.True(t, spec.PerAgent && dirs == 2, "%s has started", unit.Name)
							started++ // its machine had no replica
						} else {
							require.Equal(t, "DataUndecided", data.Reason)
							require.Contains(t, data.Unavailable, `"data adopt fleet/web -n default"`)
							waiting++
						}
					}
					require.NotZero(t, waiting)
					s.requireDirs(dirs+started, dirs+started)

					for range 2 { // an ordered set may create its second member only now
						for _, unit := range s.servers() {
							if !unit.Status.Data().Created {
								require.NoError(t, agent.GiveUpData(t.Context(), s.Client(), servers, unit))
							}
						}
						s.Advance(time.Minute)
					}
					s.await("RolloutComplete")
					dirs += len(s.servers())
					s.requireDirs(dirs, dirs)
				}
			})
		})
	}
}
