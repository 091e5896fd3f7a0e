package problems

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

func TestAKeeperRestsUntilAProblemCanBegin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		st, err := store.Open(ctx, store.Config{})
		require.NoError(t, err)
		defer st.Close()
		server, err := apiserver.New(st, apiserver.Config{Kinds: []*kind.Kind{kind.Event.Kind()}})
		require.NoError(t, err)
		running := rungroup.New(ctx)
		defer func() { require.NoError(t, running.Stop()) }()
		running.Go("server", server.Run)
		m, err := controller.NewManager(server.Client(authn.System("admin")), controller.ManagerConfig{})
		require.NoError(t, err)

		// A certificate is due for an hour.
		due, alerts := time.Now().Add(24*time.Hour), make(chan struct{}, 1)
		isDue := func() bool { return time.Since(due) >= 0 && time.Since(due) < time.Hour }
		var rounds atomic.Int64
		var hangs atomic.Bool
		facts := func(ctx context.Context) Facts {
			rounds.Add(1)
			if hangs.Load() {
				<-ctx.Done()
			}
			return Facts{Reports: []Report{{Certificates: []adminapi.Certificate{{Name: "ca", Due: isDue()}}}}}
		}
		stableUntil := func() time.Time {
			if time.Now().Before(due) {
				return due
			}
			return due.Add(1000 * time.Hour)
		}
		k, err := NewKeeper(m, Config{
			Facts: facts, StableUntil: stableUntil, Alerts: alerts, Store: st, Logger: zap.NewNop(),
			Target: func(adminapi.ProblemObject) kind.Instance { return kind.Lease.New() },
		})
		require.NoError(t, err)
		running.Go("manager", m.Run)
		causesAt := func(at time.Time) (causes []string) {
			time.Sleep(time.Until(at))
			synctest.Wait()
			list, err := k.List(ctx, Query{})
			require.NoError(t, err)
			for _, p := range list.Current {
				if p.Severity != adminapi.Notice {
					causes = append(causes, p.Cause)
				}
			}
			return causes
		}

		require.Empty(t, causesAt(due.Add(-time.Second)), "a rest must not outdate the list")
		require.Less(t, rounds.Load(), int64(20))
		require.Equal(t, []string{CertificateDue}, causesAt(due))
		require.Empty(t, causesAt(due.Add(time.Hour+2*roundInterval)))

		require.Empty(t, causesAt(due.Add(10*time.Hour)))
		hangs.Store(true)
		rungroup.Notify(alerts)
		require.Equal(t, []string{ListOutdated}, causesAt(time.Now().Add(maxAge+time.Second)))
	})
}
