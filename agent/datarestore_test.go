package agent_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestRestoredMemberWaitsForItsLaterUnit(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		spec := keeping(agent.Move, 0)
		f.submitMember(0, spec)
		restore := f.backupForData()
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "db-0", client.GracePeriod(0)))
		spec.Lingers = 300
		f.submitMember(0, spec)
		f.expect("db-0@a new", "db-0@a 1")

		restore()
		pass(4 * time.Minute)
		f.expect()
		pass(2 * time.Minute)
		f.expect("db-0@a 2")
	})
}

func TestRestoredUnitDoesNotStartOfflineOnOutdatedData(t *testing.T) {
	testenv.Long(t)
	var failing atomic.Bool
	failReports := admission.Plugin{Name: "Failing", Mutate: func(_ context.Context, r *admission.Request) error {
		_, isJob := r.Object.(*job)
		if _, byAgent := agentapi.Parse(r.User.Name, r.User.Groups); isJob && byAgent && failing.Load() {
			return apierrors.NewInternalError(errors.New("not now"))
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submitMember(0, keeping(agent.Stay, 0))
		f.dataHost("b")
		restore := f.backupForData()
		f.closeToData("a", true)
		require.NoError(t, agent.GiveUpData(t.Context(), f.cp.Client(), jobs, f.job("db-0")))
		pass(time.Second)
		f.expect("db-0@a new", "db-0@b new")

		failing.Store(true)
		f.setCut(true, "b")
		restore()
		pass(timeout / 2)
		failing.Store(false)
		f.setCut(false, "b")
		pass(3 * timeout)
		f.expect("db-0@b 1")
	}, func(cfg *controlplane.Config) { cfg.Admission = []admission.Plugin{failReports} })
}

func TestRestoreOfAUnitThatWasBoundButHadNotStarted(t *testing.T) {
	testenv.Long(t)
	for name, want := range map[string]string{"kept": "kept@a 1", "deleted": "deleted@a new"} {
		inFarm(t, func(t *testing.T, f *farm) {
			a := f.dataHost("a")
			f.setCut(true, "a")
			f.submit(name, keeping(agent.Move, 0))
			require.Equal(t, agent.Bound, f.job(name).Status.Phase)
			restore := f.backupForData()
			f.setCut(false, "a")
			pass(timeout)
			f.expect(name + "@a new")
			dirs := f.dataDirs(a)
			if name == "deleted" {
				require.NoError(t, f.jobs().Delete(t.Context(), "default", name))
				pass(time.Minute)
				require.Empty(t, f.dataDirs(a))
			}
			f.crash(a)

			restore()
			f.setCut(false, "a")
			a = f.boot(a.cfg)
			pass(5 * time.Minute)
			f.expect(want)
			require.Equal(t, dirs, f.dataDirs(a), "the same binding gives a directory the same ID")
		})
	}
}
