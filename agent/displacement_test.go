package agent_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestAReplacedMachineWithAnExpiredCertificateExits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.hostWithStayUnit()
		f.setCut(true, "a")
		pass(briefLifetime + 2*timeout)
		f.boot(f.otherMachine(h, ""))
		pass(timeout)
		f.expect("+j@a")

		f.setCut(false, "a")
		pass(time.Minute)
		f.expect("-j@a")
		require.ErrorIs(t, h.stop(), agent.ErrRemoved)
		require.ErrorIs(t, f.boot(h.cfg).stop(), agent.ErrRemoved)
		f.requireRecovered()
	}, briefCertificates)
}

func TestACloneWithAnExpiredCertificateExits(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		image := f.otherMachine(f.hostWithStayUnit(), ".")
		pass(2 * briefLifetime)
		for _, runs := range [][]string{{"+j@a", "-j@a"}, nil} { // the second time, it is known as a clone
			clone := f.boot(image)
			pass(5 * timeout)
			f.expect(runs...)
			require.ErrorIs(t, clone.stop(), agent.ErrCloned)
		}
		f.requireRecovered()
	}, briefCertificates)
}

func TestAKnownCloneNoticesItsRevocation(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		cfg := f.otherMachine(f.host("a"), ".")
		cfg.Token = ""
		require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, "cloned"), nil, 0o600))
		require.NoError(t, f.cp.Revoke(t.Context(), "system:agent:machines.example.com:a"))
		clone := f.boot(cfg)
		pass(timeout)
		require.ErrorIs(t, clone.stop(), agent.ErrRevoked)
	})
}

func TestAFormerCloneStartsIfItsMarkCannotBeRemoved(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		require.NoError(t, h.stop())
		require.NoError(t, os.MkdirAll(filepath.Join(h.cfg.DataDir, "cloned", "obstacle"), 0o700))
		f.boot(h.cfg)
		pass(timeout)
		require.True(t, agent.Ready(f.machine("a")))
	})
}

func TestARevertedDiskIsNotAClone(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.hostWithStayUnit()
		snapshot := f.otherMachine(h, ".")
		pass(2 * briefLifetime)
		f.crash(h)
		reverted := f.boot(snapshot)
		pass(5 * timeout)
		f.expect("-j@a", "+j@a")
		f.requireRecovered()
		require.NoError(t, reverted.stop())
	}, briefCertificates)
}

func TestARevertedDiskIsNotACloneAfterTheTimeoutIsShortened(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.hostWithStayUnit()
		snapshot := f.otherMachine(h, ".")
		pass(2 * briefLifetime)
		f.crash(h)
		f.stop()
		f.adjust = func(cfg *controlplane.Config) { cfg.Agents[0].Timeout = timeout / 10 }
		f.start()

		reverted := f.boot(snapshot)
		pass(2 * timeout)
		f.expect("-j@a", "+j@a")
		require.True(t, agent.Ready(f.machine("a")))
		require.NoError(t, reverted.stop())
	}, briefCertificates)
}
