package agent_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

var exclusiveService = jobSpec{Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive, Restart: agent.Always}}}

func TestUnitsThatWaitAfterARestoreSendNoRequests(t *testing.T) {
	testenv.Long(t)
	var requests atomic.Int64
	count := authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
		_, byAgent := agentapi.Parse(a.User.Name, a.User.Groups)
		if byAgent && (a.Resource == "jobs" || a.Subresource == agentapi.DataSubresource) {
			requests.Add(1)
		}
		return authz.Decision{}, nil
	})
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		withData := exclusiveService
		withData.Needs.Data.Keep = true
		for i, spec := range []jobSpec{exclusiveService, exclusiveService, withData} {
			f.submit(fmt.Sprint("j", i), spec)
		}
		f.backupForData()()
		pass(timeout / 2)
		requests.Store(0)
		pass(timeout / 4)
		require.Zero(t, requests.Load())

		pass(2 * timeout)
		for i := range 3 {
			f.requireState(fmt.Sprint("j", i), agent.Running, "a")
		}
	}, func(cfg *controlplane.Config) { cfg.Authorizers = []authz.Authorizer{count} })
}

func TestANewLeaderContinuesTheRecovery(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		spec := exclusiveService
		spec.Needs.Data.Keep = true
		f.submit("j", spec)
		f.backupForData()()
		pass(timeout * 3 / 4)
		fence := f.job("j").Status.Fence

		for terms := 0; f.job("j").Status.Phase != agent.Running; terms++ {
			require.Less(t, terms, 4)
			f.stop()
			f.start()
			pass(timeout * 7 / 8) // no term is as long as the wait
		}
		require.Equal(t, fence, f.job("j").Status.Fence, "it was evicted again")
	})
}

// enrollAgain gives a machine a new identity under its name.
func (f *farm) enrollAgain(h *host) *host {
	require.NoError(f.t, h.stop())
	pass(2 * timeout)
	require.NoError(f.t, os.RemoveAll(filepath.Join(h.cfg.DataDir, "pki")))
	return f.boot(h.cfg)
}

func TestARestoreAcceptsAMachineThatHasEnrolledAgain(t *testing.T) {
	testenv.Long(t)
	for name, delay := range map[string]time.Duration{"at once": 0, "late": 3 * timeout} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.dataHost("a")
				f.submit("j", keeping(agent.Stay, 0))
				restore := f.backupForData()
				a = f.enrollAgain(a)
				pass(timeout)
				f.expect("j@a new", "j@a 1")

				f.setCut(true, "a")
				restore()
				pass(delay)
				f.setCut(false, "a")
				pass(3 * timeout)
				f.expect()
				require.True(t, f.job("j").Status.Available())
				require.NoError(t, a.stop())
			})
		})
	}
}

func TestARestoreGivesNoNameBackToAReplacedMachine(t *testing.T) {
	testenv.Long(t)
	for _, replaced := range []string{"before the backup", "after the restore"} {
		t.Run(replaced, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.host("a")
				restore := func() {}
				if replaced == "after the restore" {
					restore = f.backupForData()
					a = f.enrollAgain(a)
				}
				f.crash(a)
				restore()
				pass(2 * timeout)
				other := f.boot(f.otherMachine(a, ""))
				if replaced == "before the backup" {
					f.backupForData()()
				}

				f.setCut(false, "a")
				a = f.boot(a.cfg)
				pass(timeout)
				require.ErrorIs(t, a.stop(), agent.ErrRemoved)
				require.NoError(t, other.stop())
			})
		})
	}
}
