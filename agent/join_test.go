package agent_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestJoinOutlastsANetworkOutage(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		// A join opens one connection for each of its credentials. The outage begins at each of them in turn.
		for i, name := range []string{"anonymous", "token", "certificate"} {
			cfg := f.agentConfig(name, t.TempDir(), f.token)
			var dials atomic.Int32
			dial, repaired := cfg.Dial, time.Now().Add(20*time.Second)
			cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				if int(dials.Add(1)) > i && time.Now().Before(repaired) {
					return nil, errors.New("network is unreachable")
				}
				return dial(ctx, network, address)
			}
			a, err := agent.Join(t.Context(), cfg)
			if i == 0 {
				require.ErrorContains(t, err, "Servers: none of", "a wrong address is an error")
				continue
			}
			require.NoError(t, err, name)
			require.Greater(t, int(dials.Load()), i+1, "%s met no outage", name)
			require.NoError(t, a.Close())
		}
	})
}

func TestJoinWaitsForQuorum(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, (*site).byMemberConfig)
		links := []string{"x>y", "x>z", "y>x", "z>x"}
		s.setCut(true, links...)
		pass(10 * time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		_, err := agent.Join(ctx, s.agentConfig("impatient", t.TempDir(), s.token))
		require.ErrorIs(t, err, context.DeadlineExceeded)

		time.AfterFunc(20*time.Second, func() { s.setCut(false, links...) })
		a, err := agent.Join(t.Context(), s.agentConfig("patient", t.TempDir(), s.token))
		require.NoError(t, err)
		require.NoError(t, a.Close())
	})
}
