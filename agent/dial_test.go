package agent_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func (f *farm) dialWeb() net.Conn {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	defer cancel() // must not affect the connection
	conn, err := f.jobs().Dial(ctx, "default", "j", "web")
	require.NoError(f.t, err)
	return conn
}

func TestDialHalfCloseAndDeadlines(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(servingWeb(shout)))
		f.submit("j", withPorts(agent.Policy{}))
		requireShouts(t, f.dialWeb(), strings.Repeat("large ", 200_000))

		conn := f.dialWeb()
		require.NoError(t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
		began := time.Now()
		_, err := conn.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, 2*time.Minute, time.Since(began))
		pass(time.Second)
		_, err = conn.Write([]byte("late"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.NoError(t, conn.SetDeadline(time.Time{}))
		requireShouts(t, conn, "still open")
		_, err = conn.Read(make([]byte, 1))
		require.ErrorIs(t, err, net.ErrClosed)
	})
}

func TestDialTellsACloseFromABreak(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		type input struct {
			length int64
			err    error
		}
		inputs := make(chan input, 1)
		f.host("a", withRunner(servingWeb(func(conn net.Conn) {
			n, err := io.Copy(io.Discard, conn)
			inputs <- input{n, err}
		})))
		f.submit("j", withPorts(agent.Policy{}))
		conn := f.dialWeb()
		_, err := conn.Write(make([]byte, 1<<20))
		require.NoError(t, errors.Join(err, conn.Close()))
		require.Equal(t, input{length: 1 << 20}, <-inputs)

		conn = f.dialWeb()
		f.setCut(true, "a")
		_, err = io.ReadAll(conn)
		require.ErrorContains(t, err, "the stream to the unit's agent broke")
		require.NotErrorIs(t, err, io.EOF)
		_, err = conn.Write([]byte("more"))
		require.ErrorContains(t, err, "the stream to the unit's agent broke")
		require.ErrorIs(t, (<-inputs).err, syscall.ECONNRESET)
		require.NoError(t, conn.Close())

		f.setCut(false, "a")
		f.stop()
		f.start()
		pass(30 * time.Second)
		require.NoError(t, f.dialWeb().Close())
		require.Equal(t, input{}, <-inputs)
	})
}

func TestDialErrors(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		dial := func(port string) error {
			_, err := f.jobs().Dial(t.Context(), "default", "j", port)
			return err
		}
		require.True(t, apierrors.IsNotFound(dial("web")))
		f.submit("j", withPorts(agent.Policy{}))
		require.True(t, apierrors.IsConflict(dial("web")))
		require.EqualError(t, dial("web"), "cannot dial Job j: the unit is Waiting, and can be dialed only while it is Running")

		h := f.host("a") // its units do not listen
		require.ErrorIs(t, dial("web"), syscall.ECONNREFUSED)
		began := time.Now()
		require.ErrorContains(t, dial("web"), "the unit accepts no connection at its port web")
		require.Less(t, time.Since(began), time.Second)
		for _, port := range []string{"game", "22", ""} {
			require.EqualError(t, dial(port), `Job j has no TCP port "`+port+`": it has ["web"]`)
		}
		for _, precondition := range []string{"uid", "fence"} {
			_, err := f.cp.Client().Do(t.Context(), &client.Request{
				Verb: client.Create, Kind: jobs.Kind(), Namespace: "default", Name: "j", Subresource: "keelson-dial",
				Call: &kind.Call{Query: url.Values{"port": {"web"}, precondition: {"1"}}, Input: strings.NewReader("")},
			})
			require.True(t, apierrors.IsConflict(err), "%v", err)
		}
		_, err := client.For(h.Client(), jobs).Dial(t.Context(), "default", "j", "web")
		require.True(t, apierrors.IsForbidden(err), "%v", err)

		f.setCut(true, "a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = f.jobs().Dial(ctx, "default", "j", "web")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.True(t, apierrors.IsServiceUnavailable(dial("web")))
	})
}

func TestDialWaitsForAUnitThatHasJustStarted(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			<-time.After(2 * time.Second)
			return servingWeb(shout).Run(ctx, t)
		}}))
		f.submit("j", withPorts(agent.Policy{}))
		requireShouts(t, f.dialWeb(), "early")
	})
}

func TestDialThroughTheAgentsListener(t *testing.T) {
	var direct atomic.Int32
	var listener *memnet.Listener
	inFarm(t, func(t *testing.T, f *farm) {
		listener = memnet.Listen("192.0.2.9:7443")
		f.host("a", withRunner(servingWeb(shout)), func(cfg *agent.Config) { cfg.Handler, cfg.Listener = http.NotFoundHandler(), listener })
		f.submit("j", withPorts(agent.Policy{}))
		conn := f.dialWeb()
		f.setCut(true, "a") // this would break a tunnel
		requireShouts(t, conn, "direct")
		require.EqualValues(t, 1, direct.Load())
	}, func(cfg *controlplane.Config) {
		cfg.Agents[0].Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
			direct.Add(1)
			return listener.Dial(ctx)
		}
	})
}

func TestDialReachesNoOtherProcessOnLoopback(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		other, err := f.unitNetwork.Listen("127.0.0.1:7000")
		require.NoError(t, err)
		f.host("a", func(cfg *agent.Config) { cfg.PortRange, cfg.AdvertiseIP = "7000-7000", "198.18.7.7" })
		f.submit("j", jobSpec{Needs: agent.Needs{Ports: []agent.Port{{Name: "web"}}}}) // it never listens
		_, err = f.jobs().Dial(t.Context(), "default", "j", "web")
		require.Error(t, err)
		require.Equal(t, "NoFreePort", f.job("j").Status.Reason)
		require.NoError(t, other.Close())
	})
}

func TestARunThatReturnsDuringADrain(t *testing.T) {
	for restarts, want := range map[bool]agent.Phase{false: agent.Succeeded, true: agent.Running} {
		inFarm(t, func(t *testing.T, f *farm) {
			finish := make(chan struct{})
			f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
				go func() { _ = servingWeb(shout).Run(ctx, t) }()
				select {
				case <-finish:
				case <-ctx.Done():
				}
				if restarts {
					t.Restart("its work is not done")
				}
				return nil
			}}))
			f.submit("j", withPorts(agent.Policy{}))
			conn := f.dialWeb()
			require.NoError(t, f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase = agent.Stopping }))
			pass(time.Second)
			require.Equal(t, agent.Stopping, f.job("j").Status.Phase)
			finish <- struct{}{}
			pass(5 * time.Second)
			require.Equal(t, want, f.job("j").Status.Phase)
			require.NoError(t, conn.Close())
		})
	}
}

func TestARunWhoseExitEndsTheDrainKeepsItsResult(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		exited := make(chan struct{})
		f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			go func() { _ = servingWeb(shout).Run(ctx, t) }()
			select {
			case <-exited:
			case <-ctx.Done():
			}
			return nil
		}}))
		f.submit("j", withPorts(agent.Policy{}))
		conn := f.dialWeb()
		require.NoError(t, f.writeUnitStatus(f.cp.Client(), func(s *agent.UnitStatus) { s.Phase = agent.Stopping }))
		pass(time.Second)
		require.NoError(t, conn.Close())
		pass(250 * time.Millisecond) // as for a container on a runtime without events
		close(exited)
		pass(5 * time.Second)
		require.Equal(t, agent.Succeeded, f.job("j").Status.Phase)
		require.EqualValues(t, 1, f.job("j").Status.Starts)
	})
}
