package sets_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// batch is a farm whose set is an array. A run takes ten seconds, unless behave specifies otherwise.
type batch struct {
	*farm
	behave func(index, run int) (time.Duration, error) // the first run is 1

	mu            sync.Mutex
	runs          map[int]int // by index
	active, width int         // now, and at most
}

func newBatch(f *farm) *batch {
	return &batch{farm: f, runs: map[int]int{}, behave: func(int, int) (time.Duration, error) { return 10 * time.Second, nil }}
}

func (b *batch) addWorker(name string, slots int64) {
	b.addHostThatRuns(name, slots, func(ctx context.Context, t *agent.Task[*server]) error {
		index := agent.Index(t.Unit)
		b.mu.Lock()
		b.runs[index]++
		b.active++
		b.width = max(b.width, b.active)
		takes, err := b.behave(index, b.runs[index])
		b.mu.Unlock()
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(takes):
		}
		_, _ = fmt.Fprint(t.Log, "index ", index)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.active--
		return err
	})
}

func (b *batch) start(completions, replicas int32, changes ...func(*setSpec)) {
	s := newSet(setSpec{Completions: &completions, Replicas: &replicas})
	for _, change := range changes {
		change(&s.Spec)
	}
	_, err := client.For(b.Client(), sets).Create(b.t.Context(), s)
	require.NoError(b.t, err)
}

// requireRuns checks how often each index has started.
func (b *batch) requireRuns(want ...int) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	got := make([]int, max(len(want), len(b.runs)))
	for index := range got {
		got[index] = b.runs[index]
	}
	require.Equal(b.t, want, got)
}

// requireLeft checks which units remain when the array has had time to remove them.
func (b *batch) requireLeft(names ...string) {
	b.t.Helper()
	b.Advance(5 * time.Second)
	require.Equal(b.t, names, slices.Sorted(maps.Keys(b.tally(func(s *server) string { return s.Name }))))
}

func (b *batch) awaitText(text string) {
	b.t.Helper()
	agenttest.WaitFor(b.Fleet, sets, "default", "web", func(s *set) bool {
		c := meta.FindStatusCondition(s.Status.Conditions, "Ready")
		return c != nil && c.Message == text
	})
}

func (b *batch) deleteUnit(index int, opts ...client.Option) {
	require.NoError(b.t, client.For(b.Client(), servers).Delete(b.t.Context(), "default", fmt.Sprint("web-", index), opts...))
}

func trueConditions(s *set) (names []string) {
	for _, c := range s.Status.Conditions {
		if c.Status == metav1.ConditionTrue {
			names = append(names, c.Type)
		}
	}
	return slices.Sorted(slices.Values(names))
}

func failingAt(failing ...int) func(int, int) (time.Duration, error) {
	return func(index, _ int) (time.Duration, error) {
		if slices.Contains(failing, index) {
			return 3 * time.Second, errors.New("broken")
		}
		return 10 * time.Second, nil
	}
}

func archiving(after time.Duration, archive func(context.Context, *server, io.Reader) error) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*server]{Kind: servers, Needs: needsOf, Sets: sets.Kind(), ExpireAfter: after, Archive: archive}
	}
}

func TestArrayRunsEachIndexOnce(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.addWorker("a", 8)
		b.start(7, 3)
		b.awaitText("3 of 7 indexes have succeeded, 3 on agents")
		require.Equal(t, []string{"Progressing", "Reconciling"}, trueConditions(b.await("Running")))
		b.requireLeft(unitsOfIndexes(0, 5)...)
		_, err := client.For(b.Client(), sets).MutateStatus(t.Context(), "default", "web", func(s *set) error {
			s.Status.Array = nil
			return nil
		})
		require.NoError(t, err)

		b.StopControlPlane()
		b.Advance(10 * time.Second)
		b.RestartControlPlane()
		s := b.await("Complete")
		require.Equal(t, []string{"Complete", "Progressing", "Ready", "Updated"}, trueConditions(s))
		require.Equal(t, "0-6", s.Status.Array.SucceededIndexes)
		require.Equal(t, "0/0", unitset.Columns()[0].Cell(s, time.Now()))
		b.requireLeft(unitsOfIndexes(0, 6)...)
		b.requireRuns(1, 1, 1, 1, 1, 1, 1)
		require.Equal(t, 3, b.width)

		b.change(func(s *setSpec) { s.Canceled = true })
		b.await("Complete")
	})
}

func TestArrayRetriesAndToleratesFailures(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.behave = func(index, run int) (time.Duration, error) {
			if index == 1 || (index == 2 && run == 1) {
				return time.Second, errors.New("broken")
			}
			return time.Second, nil
		}
		b.addWorker("a", 8)
		b.start(4, 2, func(s *setSpec) { s.MaxFailedIndexes, s.Template.Spec.Needs.Retry.Limit = 1, 1 })
		s := b.await("IndexesFailed")
		require.Equal(t, []string{"Failed", "Stalled"}, trueConditions(s))
		require.Equal(t, "IndexesFailed (3/4, 1 failed)", unitset.Columns()[4].Cell(s, time.Now()))
		b.requireLeft(unitsOfIndexes(0, 3)...)
		b.deleteUnit(1)
		b.requireLeft("web-0", "web-2", "web-3")
		b.awaitText("3 of 4 indexes have succeeded, 1 failed; web-1 failed on a: broken")
		b.requireRuns(1, 2, 2, 1)
	})
}

func TestArrayStopsAtItsLimitOfFailures(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.behave = failingAt(1)
		b.addWorker("a", 8)
		b.start(9, 3)
		b.awaitText("0 of 9 indexes have succeeded, 1 failed; maxFailedIndexes is 0; web-1 failed on a: broken")
		b.change(func(s *setSpec) { s.MaxFailedIndexes = 5 })
		b.await("IndexesFailed")
		b.requireLeft("web-1")
		b.requireRuns(1, 1, 1)
	})
}

func TestArrayIsSuspendedAndCanceled(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.addWorker("a", 8)
		b.start(6, 2)
		b.Advance(15 * time.Second)
		b.change(func(s *setSpec) { s.Suspended = true })
		b.Advance(time.Minute)
		b.awaitText("2 of 6 indexes have succeeded, 2 waiting")
		b.RestartControlPlane()
		b.Advance(time.Minute)
		require.Equal(t, []string{"Reconciling"}, trueConditions(b.await("Suspended")))
		require.Empty(t, b.running())

		b.change(func(s *setSpec) { s.Suspended = false })
		agenttest.WaitFor(b.Fleet, servers, "default", "web-3", func(s *server) bool { return s.Status.Starts == 2 })
		b.Advance(time.Second)
		b.change(func(s *setSpec) { s.Canceled = true })
		s := b.await("Canceled")
		require.Equal(t, []string{"Failed", "Stalled"}, trueConditions(s))
		require.Zero(t, s.Status.Array.Failed)
		require.Zero(t, b.active)
		b.requireLeft("web-0", "web-1")
		b.requireRuns(1, 1, 2, 2)
	})
}

func TestArrayIsScaled(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.start(6, 5)
		b.Advance(time.Minute)
		require.Regexp(t, "^0 of 6 indexes have succeeded, 5 waiting; web-0 waits: ", b.await("Running").Status.Conditions[0].Message)
		b.addWorker("a", 2)
		b.Advance(2 * time.Second)
		require.NoError(t, client.For(b.Client(), sets).Scale(t.Context(), "default", "web", 0))
		b.awaitText("2 of 6 indexes have succeeded; no further index starts, since replicas is 0")
		b.requireLeft("web-0", "web-1")
		require.NoError(t, client.For(b.Client(), sets).Scale(t.Context(), "default", "web", 100))
		b.await("Complete")
		b.requireRuns(1, 1, 1, 1, 1, 1)
	})
}

// While the status cannot be written, nothing that removes a unit may lose its result.
func TestArrayKeepsResultsThatAreNotRecorded(t *testing.T) {
	var blocked atomic.Bool
	block := admission.Plugin{Name: "Block", Validate: func(_ context.Context, r *admission.Request) error {
		if blocked.Load() && r.Kind.Is(sets.Kind()) {
			return errors.New("blocked")
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.behave = failingAt(1)
		b.addWorker("a", 8)
		b.start(4, 2, func(s *setSpec) { s.MaxFailedIndexes = 1 })
		b.Advance(2 * time.Second)
		blocked.Store(true)
		b.Advance(9 * time.Second)
		b.deleteUnit(0, client.GracePeriod(0))
		b.deleteUnit(1)
		b.Advance(time.Minute) // the others expire
		b.RestartControlPlane()
		b.requireLeft("web-0", "web-1", "web-2", "web-3")
		blocked.Store(false)
		require.Equal(t, "0,2,3", b.await("IndexesFailed").Status.Array.SucceededIndexes)
		b.requireLeft()
		b.requireRuns(1, 1, 1, 1)
	}, archiving(20*time.Second, nil), func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{block} })
}

func TestArrayRepeatsAnInterruptedIndex(t *testing.T) {
	for maxStarts, want := range map[int32][]int{0: {2, 2}, 1: {1, 1}} {
		t.Run(fmt.Sprint(maxStarts), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				b := newBatch(f)
				b.addWorker("a", 2)
				b.start(2, 2, func(s *setSpec) { s.MaxFailedIndexes, s.Template.Spec.Needs.Policy.MaxStarts = 2, maxStarts })
				b.Advance(time.Second)
				b.addWorker("b", 2)
				b.deleteUnit(0)
				b.changeOffer("a", func(o *agent.Offer) { o.Evacuate = true })
				b.Advance(time.Minute)
				b.requireRuns(want...)
				b.await(map[int32]string{0: "Complete", 1: "IndexesFailed"}[maxStarts])
			})
		})
	}
}

func TestArrayArchivesItsUnits(t *testing.T) {
	var logs sync.Map
	var works atomic.Bool
	archive := func(_ context.Context, s *server, log io.Reader) error {
		if !works.Load() {
			return errors.New("the archive is down")
		}
		text, err := io.ReadAll(log)
		logs.Store(s.Name, string(text))
		return err
	}
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.addWorker("a", 8)
		b.start(3, 2)
		b.await("Complete")
		b.requireLeft("web-0", "web-1", "web-2")
		b.RestartControlPlane()
		works.Store(true)
		b.Advance(2 * time.Minute)
		for index := range 3 {
			log, _ := logs.Load(fmt.Sprint("web-", index))
			require.Equal(t, fmt.Sprint("index ", index), log)
		}
	}, archiving(24*time.Hour, archive))
}

func TestArrayOfAGang(t *testing.T) {
	gang := func(whole bool) func(*setSpec) {
		return func(s *setSpec) {
			needs := &s.Template.Spec.Needs
			needs.Gang, needs.GangSize, needs.WholeGang, needs.Retry.Limit = "mpi", 3, whole, 1
		}
	}
	t.Run("a member starts again after others have succeeded", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			b := newBatch(f)
			b.behave = func(index, run int) (time.Duration, error) {
				if index == 2 && run == 1 {
					return time.Minute, errors.New("broken")
				}
				return time.Second, nil
			}
			b.addWorker("a", 2)
			b.start(3, 3, gang(false))
			b.Advance(10 * time.Second)
			require.Empty(t, b.running())
			b.addWorker("b", 1)
			b.awaitText("2 of 3 indexes have succeeded, 1 on agents")
			b.deleteUnit(0)
			b.requireLeft("web-0", "web-1", "web-2")
			b.await("Complete")
			b.requireLeft()
			b.requireRuns(1, 1, 2)
		}, archiving(time.Second, nil))
	})
	t.Run("a whole gang restarts and fails", func(t *testing.T) {
		inFarm(t, func(t *testing.T, f *farm) {
			b := newBatch(f)
			b.behave = failingAt(2)
			b.addWorker("a", 3)
			b.start(3, 3, gang(true))
			require.Contains(t, b.await("IndexesFailed").Status.Conditions[0].Message, "web-2 failed on a: broken")
			b.requireRuns(2, 2, 2)
		})
	})
}

func TestArrayHasNoUnitToClaim(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 1)
		newBatch(f).start(1, 1)
		agenttest.WaitFor(f.Fleet, servers, "default", "web-0", func(s *server) bool { return s.Status.Available() })
		units := agent.Units[*server]{Kind: servers, Sets: sets.Kind()}
		_, err := agent.Claim(t.Context(), f.Client(), units, agent.ClaimRequest{Namespace: "default", Set: "web", ID: "x"}, nil)
		require.ErrorContains(t, err, "it is an array")
	})
}

func TestDeletedArrayLeavesNoFinalizers(t *testing.T) {
	for _, policy := range []metav1.DeletionPropagation{
		metav1.DeletePropagationBackground, metav1.DeletePropagationForeground, metav1.DeletePropagationOrphan,
	} {
		t.Run(string(policy), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				b := newBatch(f)
				b.addWorker("a", 1)
				b.start(4, 2)
				b.Advance(time.Second)
				require.NoError(t, client.For(b.Client(), sets).Delete(t.Context(), "default", "web", client.Propagation(policy)))
				agenttest.WaitGone(b.Fleet, sets, "default", "web")
				b.start(2, 2)
				if policy == metav1.DeletePropagationOrphan {
					b.awaitText(`create Server: servers.example.com "web-0" already exists`)
					b.deleteUnit(0)
					b.deleteUnit(1)
				}
				b.await("Complete")
				b.requireLeft("web-0", "web-1")
			})
		})
	}
}

func TestArrayValidation(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		type change = func(*setSpec)
		gang := func(size int) change {
			return func(s *setSpec) { s.Template.Spec.Needs.Gang, s.Template.Spec.Needs.GangSize = "g", size }
		}
		for want, edit := range map[string]change{
			"spec.completions: Invalid value: 0":       func(s *setSpec) { s.Completions = new(int32(0)) },
			"spec.completions: Invalid value: -1":      func(s *setSpec) { s.Completions = new(int32(-1)) },
			"between 1 and 1000000":                    func(s *setSpec) { s.Completions = new(int32(1_000_001)) },
			"spec.replicas: Invalid value: 10001":      func(s *setSpec) { s.Replicas = new(int32(10_001)) },
			"spec.maxFailedIndexes: Invalid value: -1": func(s *setSpec) { s.MaxFailedIndexes = -1 },
			"spec.maxFailedIndexes: Forbidden":         func(s *setSpec) { s.Completions, s.MaxFailedIndexes = nil, 1 },
			"spec.suspended: Forbidden":                func(s *setSpec) { s.Completions, s.Suspended = nil, true },
			"spec.canceled: Forbidden":                 func(s *setSpec) { s.Completions, s.Canceled = nil, true },
			"spec.perAgent":                            func(s *setSpec) { s.PerAgent = true },
			"spec.ordered":                             func(s *setSpec) { s.Ordered = true },
			"spec.maxSurge":                            func(s *setSpec) { s.MaxSurge = amount("1") },
			"spec.maxUnavailable":                      func(s *setSpec) { s.MaxUnavailable = amount("1") },
			"spec.minAvailable":                        func(s *setSpec) { s.MinAvailable = amount("1") },
			"spec.minReadySeconds":                     func(s *setSpec) { s.MinReadySeconds = 1 },
			"spec.progressDeadlineSeconds":             func(s *setSpec) { s.ProgressDeadlineSeconds = 1 },
			"spec.revisionHistoryLimit":                func(s *setSpec) { s.RevisionHistoryLimit = new(int32(1)) },
			"scale it to 0":                            func(s *setSpec) { s.Paused = true },
			"restart policy Always":                    func(s *setSpec) { s.Template.Spec.Needs.Policy.Restart = agent.Always },
			"would stay suspended":                     func(s *setSpec) { s.Template.Spec.Needs.Suspended = true },
			"sets " + agent.IndexLabel:                 func(s *setSpec) { s.Template.Metadata.Labels = map[string]string{agent.IndexLabel: "1"} },
			"its gang has the size 2":                  gang(2),
			"must be 3, since all members":             gang(3),
		} {
			s := newSet(setSpec{Completions: new(int32(3))})
			edit(&s.Spec)
			_, err := client.For(f.Client(), sets).Create(t.Context(), s)
			require.True(t, apierrors.IsInvalid(err), "%s: %v", want, err)
			require.ErrorContains(t, err, want)
		}
		newBatch(f).start(3, 1, func(s *setSpec) { s.Canceled = true })
		for want, edit := range map[string]change{
			"field is immutable":      func(s *setSpec) { s.Completions = new(int32(4)) },
			"run the same template":   func(s *setSpec) { s.Template.Spec.Version = "2" },
			"an array stays canceled": func(s *setSpec) { s.Canceled = false },
		} {
			_, err := client.For(f.Client(), sets).Mutate(t.Context(), "default", "web", func(s *set) error {
				edit(&s.Spec)
				return nil
			})
			require.ErrorContains(t, err, want)
		}
	})
}
