package agent_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/cron"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

type (
	rosterSpec struct {
		cron.Spec `json:",inline"`
		Job       jobSpec `json:"job"`
	}
	roster = kind.Object[rosterSpec, cron.Status]
)

var rosters = kind.Must(cron.Define[rosterSpec]("example.com/v1", "Roster"))

// jobArchive is a Units.Archive that can be broken.
type jobArchive struct {
	broken atomic.Bool
	bytes  atomic.Int64
	units  atomic.Int32
}

func (a *jobArchive) configure(cfg *controlplane.Config) {
	units := agent.Units[*job]{Kind: jobs, Needs: needsOf, Sets: crews.Kind(), ExpireAfter: 20 * time.Minute}
	units.Archive = func(_ context.Context, _ *job, log io.Reader) error {
		if a.broken.Load() {
			return errors.New("the archive is down")
		}
		n, err := io.Copy(io.Discard, log)
		a.bytes.Add(n)
		a.units.Add(1)
		return err
	}
	cfg.Agents[0].Runs[0] = units
}

// rosterParts returns the schedules of single jobs and of arrays.
func rosterParts() map[string]app.Part {
	ofUnits := cron.Schedules[rosterSpec, *job]{Kind: rosters, Runs: jobs, NewRun: func(r *roster) (*job, error) {
		return &job{Spec: r.Spec.Job}, nil
	}}
	ofArrays := cron.Schedules[rosterSpec, *crew]{Kind: rosters, Runs: crews, NewRun: func(r *roster) (*crew, error) {
		array := newCrew("", 1, r.Spec.Job)
		array.Spec.Completions = new(int32(1))
		return array, nil
	}}
	return map[string]app.Part{"units": ofUnits, "arrays": ofArrays}
}

func (f *farm) createRoster(expression string, spec jobSpec) {
	r := &roster{Namespace: "default", Name: "r"}
	r.Spec.Cron, r.Spec.Job = expression, spec
	_, err := client.For(f.cp.Client(), rosters).Create(f.t.Context(), r)
	require.NoError(f.t, err)
}

func TestAHistoryLimitSparesDataAndUnarchivedRuns(t *testing.T) {
	for name, part := range rosterParts() {
		for _, keepsData := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",data=", keepsData), func(t *testing.T) {
				var archive jobArchive
				archive.broken.Store(true)
				inFarm(t, func(t *testing.T, f *farm) {
					f.host("a")
					f.createRoster("@every 1m", jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Data: agent.Data{Keep: keepsData}}})
					pass(4*time.Minute + 30*time.Second)
					require.Equal(t, map[agent.Phase]int{agent.Failed: 4}, f.countPhases())

					_, err := client.For(f.cp.Client(), rosters).Mutate(t.Context(), "default", "r", func(r *roster) error {
						r.Spec.Suspend = true
						return nil
					})
					require.NoError(t, err)
					archive.broken.Store(false)
					pass(3 * time.Minute)
					left := 1
					if keepsData {
						left = 4
					}
					require.Equal(t, map[agent.Phase]int{agent.Failed: left}, f.countPhases())
					require.EqualValues(t, 4-left, archive.units.Load())
				}, withTenants, archive.configure, func(cfg *controlplane.Config) { cfg.Parts = []app.Part{part} })
			})
		}
	}
}

func TestARemoteHistoryLimitSparesData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Seconds: 1, Needs: agent.Needs{Data: agent.Data{Keep: true}}})
		pass(time.Minute)
		k, err := f.cp.Kubeconfig(t.Context())
		require.NoError(t, err)
		remote, err := https.New(https.Config{
			Server: k.Server, ServerName: "localhost", CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: f.dialer("remote"),
		})
		require.NoError(t, err)
		defer remote.Close()
		err = client.For(remote, jobs).Delete(origin.AsPruning(t.Context()), "default", "j")
		require.EqualValues(t, origin.ReasonHasData, apierrors.ReasonForError(err), "%v", err)
	})
}

func TestAnArrayKeepsTheDataOfItsSuccessesUnlessItIsDisposable(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		array := newCrew("crew", 2, jobSpec{Seconds: 1, Needs: agent.Needs{Data: agent.Data{Keep: true}}})
		array.Spec.Completions = new(int32(3))
		arrays := client.For(f.cp.Client(), crews)
		_, err := arrays.Create(t.Context(), array)
		require.NoError(t, err)
		pass(time.Minute)
		require.Equal(t, map[agent.Phase]int{agent.Succeeded: 3}, f.countPhases())
		require.Len(t, f.dataDirs(a), 3)

		_, err = arrays.Mutate(t.Context(), "default", "crew", func(array *crew) error {
			array.Annotations = map[string]string{agentapi.DisposableDataAnnotation: "true"}
			return nil
		})
		require.NoError(t, err)
		pass(time.Minute)
		require.Empty(t, f.dataDirs(a))
	}, withTenants)
}

func TestARestoreRepeatsNoRunOfASchedule(t *testing.T) {
	for name, part := range rosterParts() {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("a")
				f.createRoster("2 0 * * *", jobSpec{Seconds: 1})
				restore := f.backupForData()
				pass(3 * time.Minute)
				require.Len(t, f.takeHistory(), 2)
				restore()
				pass(3 * timeout)
				require.Empty(t, f.takeHistory())
				require.Equal(t, map[agent.Phase]int{agent.Succeeded: 1}, f.countPhases())
			}, withTenants, func(cfg *controlplane.Config) { cfg.Parts = []app.Part{part} })
		})
	}
}

func TestANewArrayDoesNotWaitForAnAgentThatARestoreMisses(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		b := f.host("b")
		restore := f.backupForData()
		f.crash(b)
		restore()
		pass(3 * timeout)
		array := newCrew("crew", 1, jobSpec{Seconds: 1, Needs: agent.Needs{Policy: agent.Policy{MaxStarts: 1}}})
		array.Spec.Completions = new(int32(1))
		_, err := client.For(f.cp.Client(), crews).Create(t.Context(), array)
		require.NoError(t, err)
		pass(10 * time.Second)
		f.requireState("crew-0", agent.Succeeded, "a")
	}, withTenants)
}

const noisyLogBytes = 60_000

// runNoisyJobs runs jobs whose saved logs would fill the small quota, and then stops their agent, so that only those logs are left.
func (f *farm) runNoisyJobs(used func() float64) (names []string) {
	h := f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
		_, err := io.CopyN(t.Log, rand.Reader, noisyLogBytes)
		return err
	}}))
	for i := range smallQuota / noisyLogBytes {
		names = append(names, fmt.Sprint("n", i))
		f.submit(names[i], jobSpec{})
		pass(15 * time.Second)
		require.Less(f.t, used(), 0.85)
	}
	require.NoError(f.t, h.stop())
	return names
}

func TestOldSavedLogsGiveWay(t *testing.T) {
	withSmallQuota(t, func(t *testing.T, f *farm, used func() float64) {
		names := f.runNoisyJobs(used)
		require.Equal(t, map[agent.Phase]int{agent.Succeeded: len(names)}, f.countPhases())
		_, err := f.jobs().Stream(t.Context(), "default", names[0], "log", nil)
		require.ErrorContains(t, err, "storage quota")

		log, err := f.jobs().Stream(t.Context(), "default", names[len(names)-1], "log", nil)
		require.NoError(t, err)
		text, err := io.ReadAll(log)
		require.NoError(t, errors.Join(err, log.Close()))
		require.Len(t, text, noisyLogBytes)
	})
}

func TestLogsOfUnitsThatAwaitARetryGiveWay(t *testing.T) {
	withSmallQuota(t, func(t *testing.T, f *farm, used func() float64) {
		h := f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
			_, _ = io.CopyN(t.Log, rand.Reader, noisyLogBytes)
			return errors.New("failed")
		}}))
		for i := range smallQuota / noisyLogBytes {
			f.submit(fmt.Sprint("n", i), jobSpec{Needs: agent.Needs{Retry: agent.Retry{Limit: 1, Backoff: time.Hour}}})
			pass(15 * time.Second)
			require.Less(t, used(), 0.91)
		}
		require.NoError(t, h.stop())
		_, err := f.jobs().Stream(t.Context(), "default", "n0", "log", nil)
		require.ErrorContains(t, err, "storage quota")
		require.False(t, f.job("n0").Status.Ended())
	})
}

func TestASavedLogIsArchivedBeforeItGivesWay(t *testing.T) {
	var archive jobArchive
	withSmallQuota(t, func(t *testing.T, f *farm, used func() float64) {
		names := f.runNoisyJobs(used)
		require.Less(t, int(archive.units.Load()), len(names))
		pass(21 * time.Minute)
		require.Empty(t, f.countPhases())
		require.EqualValues(t, len(names), archive.units.Load())
		require.EqualValues(t, len(names)*noisyLogBytes, archive.bytes.Load())
	}, archive.configure)
}
