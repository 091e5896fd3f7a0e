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

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/cron"
	"github.com/keelson-dev/keelson/controlplane"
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

func TestAHistoryLimitSparesDataAndUnarchivedRuns(t *testing.T) {
	ofUnits := cron.Schedules[rosterSpec, *job]{Kind: rosters, Runs: jobs, NewRun: func(r *roster) (*job, error) {
		return &job{Spec: r.Spec.Job}, nil
	}}
	ofArrays := cron.Schedules[rosterSpec, *crew]{Kind: rosters, Runs: crews, NewRun: func(r *roster) (*crew, error) {
		array := newCrew("", 1, r.Spec.Job)
		array.Spec.Completions = new(int32(1))
		return array, nil
	}}
	for name, part := range map[string]app.Part{"units": ofUnits, "arrays": ofArrays} {
		for _, keepsData := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",data=", keepsData), func(t *testing.T) {
				var archive jobArchive
				archive.broken.Store(true)
				inFarm(t, func(t *testing.T, f *farm) {
					f.host("a")
					r := &roster{Namespace: "default", Name: "r"}
					r.Spec.Cron, r.Spec.Job = "@every 1m", jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Data: agent.Data{Keep: keepsData}}}
					_, err := client.For(f.cp.Client(), rosters).Create(t.Context(), r)
					require.NoError(t, err)
					pass(4*time.Minute + 30*time.Second)
					require.Equal(t, map[agent.Phase]int{agent.Failed: 4}, f.countPhases())

					_, err = client.For(f.cp.Client(), rosters).Mutate(t.Context(), "default", "r", func(r *roster) error {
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
