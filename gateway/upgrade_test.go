package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
)

// sendRaw returns all that the gateway sends within a step.
func (f *front) sendRaw(raw string) string {
	conn, err := f.dial(f.t.Context(), "tcp", "")
	require.NoError(f.t, err)
	defer conn.Close()
	writeRaw(conn, raw)
	require.NoError(f.t, conn.SetReadDeadline(time.Now().Add(stepTime)))
	output, _ := io.ReadAll(conn)
	return string(output)
}

func TestARouteAllowsOtherUpgrades(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Upgrade") == "" {
				w.WriteHeader(http.StatusUpgradeRequired)
				return
			}
			switchProtocols(w, r)
		}
		s.start("web", serving(0))
		both := []string{"TCP", "SPDY/3.1"}
		for _, c := range []struct {
			allowed     []string
			asked, want string
		}{
			{asked: "tcp", want: "426 Upgrade Required"},
			{allowed: both, asked: "tcp", want: "Upgrade: tcp\r\n\r\nINPUT"},
			{allowed: both, asked: "SPDY/3.1", want: "Upgrade: SPDY/3.1\r\n\r\nINPUT"},
			{allowed: both, asked: "WebSocket", want: "Upgrade: WebSocket\r\n\r\nINPUT"},
			{allowed: both, asked: "h2c, tcp", want: "Upgrade: tcp\r\n\r\nINPUT"},
			{allowed: both, asked: "h2c\nUpgrade: tcp", want: "Upgrade: tcp\r\n\r\nINPUT"},
			{allowed: both, asked: "SPDY/3", want: "426 Upgrade Required"},
			{allowed: both, asked: "h2c", want: "426 Upgrade Required"},
			{allowed: []string{"H2C"}, asked: "h2c", want: "misconfigured"},
			{allowed: []string{"tcp, h2c"}, asked: "tcp, h2c", want: "misconfigured"},
			{allowed: []string{""}, asked: "tcp", want: "misconfigured"},
		} {
			f := s.frontFor(func(target *gateway.Target) { target.Upgrades, target.HTTP2 = c.allowed, true }, gateway.Config{})
			got := f.sendRaw(postHead + "Connection: Upgrade\nUpgrade: " + c.asked + "\n\ninput" + pauseMark + closeMark)
			require.Contains(t, got, c.want, "%+v", c)
		}
	})
}

func TestAHandshakeHasTheSpellingOfTheStandard(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.serve = func(ctx context.Context, listener net.Listener) {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			head := make([]byte, 4096)
			n, _ := conn.Read(head)
			writeRaw(conn, "HTTP/1.1 101 Switching Protocols\nSec-WebSocket-Accept: b\n"+upgradeFields)
			_, _ = conn.Write(head[:n])
			_ = conn.Close()
			<-ctx.Done()
		}
		s.start("web", serving(0))
		response, request, _ := strings.Cut(s.front(gateway.Config{}).sendRaw(getHead+"Sec-WebSocket-Key: a\n"+upgradeFields), "\r\n\r\n")
		require.Contains(t, request, "Sec-WebSocket-Key: a")
		require.Contains(t, response, "Sec-WebSocket-Accept: b")
	})
}

func TestARouteSetsTheIdleTimeOfItsConnections(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		inService(t, func(t *testing.T, s *service) {
			s.start("web", serving(0))
			var idle time.Duration
			f := s.frontFor(func(target *gateway.Target) { target.IdleTimeout, target.HTTP2 = idle, http2 }, gateway.Config{})
			for _, c := range []struct{ set, want time.Duration }{
				{set: 0, want: 4 * time.Second},
				{set: 1500 * time.Millisecond, want: 1500 * time.Millisecond},
				{set: time.Minute, want: time.Minute},
				{set: 1999 * time.Millisecond, want: 1900 * time.Millisecond},
			} {
				idle = c.set
				s.connections.Store(0)
				for _, wait := range []time.Duration{0, c.want - time.Millisecond, c.want + time.Millisecond} {
					require.LessOrEqual(t, s.connections.Load(), int32(1), "%+v", c)
					time.Sleep(wait)
					require.Contains(t, f.post("web", "a"), "200 web")
				}
				require.EqualValues(t, 2, s.connections.Load(), "%+v", c)
			}
			for _, idle = range []time.Duration{-time.Second, 2} {
				require.Contains(t, f.get("web"), "500 the gateway is misconfigured")
			}
		})
	}
}

func TestAWebSocketThatItsUnitHasClosedEndsWithoutItsClient(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			hijacked(func(conn net.Conn, _ io.Reader) {
				writeRaw(conn, "HTTP/1.1 101 Switching Protocols\nConnection: Upgrade\nUpgrade: "+r.Header.Get("Upgrade")+"\n\nbye")
			})(w, r)
		}
		f := s.frontFor(func(target *gateway.Target) { target.Upgrades = []string{"tcp"} }, gateway.Config{})
		for protocol, sleeps := range map[string]bool{"websocket": true, "tcp": false} {
			s.start(protocol, serving(10*time.Second))
			conn, err := f.dial(t.Context(), "tcp", "")
			require.NoError(t, err)
			writeRaw(conn, "GET / HTTP/1.1\nHost: "+protocol+"\nConnection: Upgrade\nUpgrade: "+protocol+"\n\n")
			output, err := io.ReadAll(conn)
			require.NoError(t, err)
			require.Contains(t, string(output), "bye")
			s.Advance(time.Minute)
			require.Equal(t, sleeps, s.status(protocol).Asleep(), protocol)
			require.NoError(t, conn.Close())
		}
	})
}
