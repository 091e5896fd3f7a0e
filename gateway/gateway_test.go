package gateway_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func echoLines(w http.ResponseWriter, r *http.Request) {
	c := http.NewResponseController(w)
	_ = c.EnableFullDuplex()
	w.Header().Set("Proto", r.Proto)
	_ = c.Flush()
	for lines := bufio.NewScanner(r.Body); lines.Scan(); {
		fmt.Fprintln(w, strings.ToUpper(lines.Text()))
		_ = c.Flush()
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
}

func TestStreamsBothWaysWithTrailers(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoLines
		s.start("web", serving(0))
		for _, http2 := range []bool{false, true} {
			for query, proto := range map[string]string{"": "HTTP/1.1", "?h2": "HTTP/2.0"} {
				f := s.front(gateway.Config{})
				if http2 {
					f.useHTTP2()
				}
				body, input := io.Pipe()
				response, err := f.Post("http://web/"+query, "application/grpc", body)
				require.NoError(t, err)
				require.Equal(t, proto, response.Header.Get("Proto"))
				output := bufio.NewReader(response.Body)
				for _, word := range []string{"one\n", "two\n"} {
					s.Advance(time.Minute)
					fmt.Fprint(input, word)
					line, err := output.ReadString('\n')
					require.NoError(t, err)
					require.Equal(t, strings.ToUpper(word), line)
				}
				require.NoError(t, input.Close())
				_, err = output.ReadByte()
				require.ErrorIs(t, err, io.EOF)
				require.NoError(t, response.Body.Close())
				require.Equal(t, "0", response.Trailer.Get("Grpc-Status"))
			}
		}
	})
}

func echoSocket(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{"chat"}})
	if err != nil {
		return
	}
	defer func() { _ = conn.CloseNow() }()
	for {
		_, data, err := conn.Read(r.Context())
		if err != nil || conn.Write(r.Context(), websocket.MessageText, append(data, r.Header.Get("Sec-WebSocket-Protocol")...)) != nil {
			return
		}
	}
}

func TestAWebSocketWakesAUnitAndKeepsItAwake(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoSocket
		s.start("web", serving(time.Minute))
		s.Advance(2 * time.Minute)
		require.True(t, s.status("web").Asleep())
		conn, _, err := websocket.Dial(t.Context(), "ws://web/?h2", &websocket.DialOptions{ //nolint:bodyclose // the library does
			HTTPClient: s.front(gateway.Config{}).Client, Subprotocols: []string{"base64url.bearer.authorization.k8s.io.c2VjcmV0", "chat"},
		})
		require.NoError(t, err)
		s.Advance(10 * time.Minute)
		require.NoError(t, conn.Write(t.Context(), websocket.MessageText, []byte("protocols: ")))
		_, data, err := conn.Read(t.Context())
		require.NoError(t, err)
		require.Equal(t, "protocols: chat", string(data))
		require.NoError(t, conn.CloseNow())
		s.Advance(61 * time.Second)
		require.True(t, s.status("web").Asleep())
	})
}

func TestCredentialsNeverReachAUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var seen *http.Request
		s.handler = func(_ http.ResponseWriter, r *http.Request) { seen = r }
		s.start("web", serving(0))
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			target, err := s.route(r)
			target.Rewrite = func(out *http.Request) {
				out.URL.Path = strings.TrimPrefix(out.URL.Path, "/prefix")
				out.Header.Set("Tenant", "alice")
				out.Header.Set("Tenant-Plan", "free")
				out.Header.Del("Tenant-Role")
			}
			return target, err
		}, gateway.Config{})
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://web/prefix/a?b=c", nil)
		require.NoError(t, err)
		r.Header = http.Header{
			"Authorization": {"Bearer secret"}, "Proxy-Authorization": {"secret"}, "Impersonate-User": {"secret"},
			"X-Remote-User": {"secret"},
			"Cookie":        {"a=1; keelson-session-01020304=secret; b=2"}, "X-Forwarded-For": {"secret"}, "Tenant": {"secret"},
			"Connection": {"Upgrade, Tenant"}, "Upgrade": {"h2c"},
			"X-Forwarded-Prefix": {"secret"}, "X_Forwarded_For": {"secret"}, "X-Real-Ip": {"secret"}, "X_Remote_User": {"secret"},
			"Tenant_Plan": {"secret"}, "Tenant_Role": {"secret"}, "Trace_id": {"7"},
		}
		require.Equal(t, "200 ", summarize(f.Do(r)))
		require.NotContains(t, fmt.Sprint(seen.Header), "secret")
		require.Equal(t, "web/a?b=c", seen.Host+seen.RequestURI)
		require.Equal(t, "a=1; b=2", seen.Header.Get("Cookie"))
		require.Equal(t, "alice", seen.Header.Get("Tenant"))
		require.Equal(t, "7", seen.Header.Get("Trace_id"))
		require.NotContains(t, seen.Header, "Trace-Id")
		require.NotContains(t, seen.Header, "Upgrade")
	})
}

func TestConnectionsBelongToOneUnit(t *testing.T) {
	for _, query := range []string{"", "?h2"} {
		inService(t, func(t *testing.T, s *service) {
			one, two := s.start("one", serving(0)), s.start("two", serving(0))
			f := s.front(gateway.Config{})
			for range 3 {
				require.Equal(t, "200 one "+string(one.UID), f.get("one"+query))
				require.Equal(t, "200 two "+string(two.UID), f.get("two"+query))
			}
			require.EqualValues(t, 2, s.connections.Load())

			outdated := s.frontWith(s.Client(), func(*http.Request) (gateway.Target, error) {
				return gateway.Target{Unit: one, Port: "http", HTTP2: query != ""}, nil
			}, gateway.Config{})
			require.Equal(t, "200 one "+string(one.UID), outdated.get("one"))
			require.NoError(t, s.apps().Delete(t.Context(), "default", "one"))
			agenttest.WaitGone(s.Fleet, apps, "default", "one")
			require.Equal(t, "404 Not Found", outdated.get("one"))
			successor := s.start("one", serving(time.Minute))
			require.Equal(t, "200 one "+string(successor.UID), f.get("one"+query))
			require.Equal(t, "503 the unit is not running, or cannot be reached", outdated.get("one"))
			s.Advance(2 * time.Minute)
			require.Contains(t, outdated.get("one"), "503")
			require.True(t, s.status("one").Asleep())
		})
	}
}

func TestRejections(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		web, deaf := s.start("web", serving(0)), serving(0)
		deaf.Deaf = true
		var target gateway.Target
		var failure error
		route := func(*http.Request) (gateway.Target, error) { return target, failure }
		f := s.frontWith(s.Client(), route, gateway.Config{})
		for _, c := range []struct {
			target gateway.Target
			err    error
			want   string
		}{
			{err: &gateway.Error{Code: http.StatusPaymentRequired, Message: "pay first"}, want: "402 pay first"},
			{err: fmt.Errorf("wrapped: %w", &gateway.Error{Code: http.StatusUnauthorized}), want: "401 Unauthorized"},
			{err: &gateway.Error{Message: "no code"}, want: "500 no code"},
			{err: errors.New("a secret"), want: "503 the gateway cannot look up the unit"},
			{target: gateway.Target{Port: "http"}, want: "500 the gateway is misconfigured: see its log"},
			{target: gateway.Target{Namespace: "default", Port: "http"}, want: "404 the set does not exist"},
			{target: gateway.Target{Unit: (*app)(nil), Port: "http"}, want: "500 the gateway is misconfigured: see its log"},
			{target: gateway.Target{Unit: machines.New(), Port: "http"}, want: "500 the gateway is misconfigured: see its log"},
			{target: gateway.Target{Set: "pool", Port: "http"}, want: "500 the gateway is misconfigured: see its log"},
			{target: gateway.Target{Unit: web, Port: "http", Concurrency: 1}, want: "500 the gateway is misconfigured: see its log"},
			{target: gateway.Target{Unit: web, Port: "ssh"}, want: "404 the unit has no such port"},
			{target: gateway.Target{Unit: web, Port: "http:80"}, want: "404 the unit has no such port"},
			{target: gateway.Target{Namespace: "default", Set: "none", Port: "http"}, want: "503 the set has no units, or does not exist"},
			{target: gateway.Target{Unit: s.start("deaf", deaf), Port: "http"}, want: "502 the unit accepts no connection at its port"},
		} {
			target, failure = c.target, c.err
			require.Equal(t, c.want, f.post("web", "body"))
		}
		target = gateway.Target{Unit: web, Port: "http"}
		require.Contains(t, f.get("web"), "200")
		require.Contains(t, s.frontWith(s.self.ClientFor(authn.User{Name: "eve"}), route, gateway.Config{}).get("web"), "500")
		require.Equal(t, "404 Not Found", s.front(gateway.Config{}).get("missing"))
	})
}

func TestLimits(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/slow" {
				time.Sleep(time.Second)
			}
		}
		slow := serving(time.Minute)
		slow.StartsIn = 10 * time.Second
		s.start("one", slow)
		s.start("two", slow)
		s.Advance(2 * time.Minute)
		f := s.front(gateway.Config{MaxRequests: 6, MaxRequestsPerUnit: 4, MaxWaiting: 3, MaxWaitingPerUnit: 2})
		for range 2 { // everything is released
			began := time.Now()
			one := f.getMany(2, "one")
			require.Equal(t, "429 too many waiting requests for this unit: the limit is 2", f.get("one"))
			two := f.getMany(1, "two")
			require.Equal(t, "503 too many waiting requests at this gateway: the limit is 3", f.get("two"))
			require.Zero(t, time.Since(began))
			requireAll(t, 2, one, "200")
			requireAll(t, 1, two, "200")
			s.Advance(time.Second)

			one = f.getMany(4, "one/slow")
			require.Equal(t, "429 too many requests for this unit: the limit is 4", f.get("one"))
			two = f.getMany(2, "two/slow")
			require.Equal(t, "503 too many requests at this gateway: the limit is 6", f.get("two"))
			requireAll(t, 4, one, "200")
			requireAll(t, 2, two, "200")
			s.Advance(2 * time.Minute)
		}
		began := time.Now()
		require.Equal(t, "503 the unit was not ready within 3s", s.front(gateway.Config{WaitTimeout: 3 * time.Second}).get("one"))
		require.Equal(t, 3*time.Second, time.Since(began))
	})
}

func TestARequestThatAUnitHasReceivedIsNotRepeated(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var received atomic.Int32
		s.handler = func(_ http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				received.Add(1)
				panic(http.ErrAbortHandler)
			}
		}
		s.startSet(2, serving(0))
		f := s.front(gateway.Config{})
		for _, body := range []string{"", "order"} {
			for range 10 {
				require.Equal(t, "200 ", f.get("pool"))
			}
			require.Equal(t, "502 the unit has not sent a valid response", f.post("pool", body))
			require.EqualValues(t, 1, received.Swap(0))
		}
	})
}

func TestASetServesFromItsReachableUnclaimedUnits(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprint(w, w.Header().Get("Unit"), string(body))
		}
		s.addMachine("b")
		s.addMachine("c")
		spec := serving(0)
		spec.Needs.Resources = agent.Resources{"slot": 1}
		s.startSet(3, spec)
		f := s.front(gateway.Config{})
		spread := func(body string) map[string]bool {
			responses := map[string]bool{}
			for range 60 {
				responses[f.post("pool", body)] = true
			}
			return responses
		}
		require.Len(t, spread(""), 3)
		claimed, err := agent.Claim(t.Context(), s.Client(), appUnits, agent.ClaimRequest{Namespace: "default", Set: "pool"}, nil)
		require.NoError(t, err)
		s.Advance(time.Millisecond)
		responses := spread("")
		require.Len(t, responses, 2)
		require.NotContains(t, responses, "200 "+claimed.Name)

		s.Advance(10 * time.Second) // no connection is kept
		s.machine.Cut()
		for response := range spread("!") {
			require.Regexp(t, `^200 pool-.*!$`, response)
		}
	})
}

func TestARequestForASetAvoidsAUnitThatIsClaimedWhileItWakes(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		spec := serving(time.Minute)
		spec.StartsIn = 2 * time.Second
		s.startSet(2, spec)
		s.Advance(2 * time.Minute)
		result := s.front(gateway.Config{}).getMany(1, "pool")
		s.Advance(time.Second)
		page, err := s.apps().List(t.Context())
		require.NoError(t, err)
		waking, other := page.Items[0], page.Items[1]
		require.False(t, waking.Status.Asleep())

		// A claim that waits gets the unit at the moment when it is ready.
		waking.Labels[agent.ClaimLabel] = "tenant"
		_, err = s.apps().Update(t.Context(), waking)
		require.NoError(t, err)
		requireAll(t, 1, result, "200 "+other.Name)
	})
}

func TestNewChecksItsArguments(t *testing.T) {
	c, route := new(controlplane.Self).Client(), (&service{}).route
	_, err := gateway.New(c, apps.Kind(), nil, gateway.Config{})
	require.ErrorContains(t, err, "a route are required")
	_, err = gateway.New(c, machines.Kind(), route, gateway.Config{})
	require.ErrorContains(t, err, "is no kind of units")
	_, err = gateway.New(c, apps.Kind(), route, gateway.Config{MaxWaiting: -1})
	require.ErrorContains(t, err, "MaxWaiting: -1, want")
	_, err = gateway.New(c, apps.Kind(), route, gateway.Config{WaitTimeout: 30})
	require.ErrorContains(t, err, "WaitTimeout: 30ns, want")
}

func TestAGatewayHasMoreThanAUsersShareOfAMachine(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) }
		s.start("web", serving(0))
		const requests = streamlimit.PerUser + 1
		for _, c := range []struct {
			groups   []string
			rejected int
		}{{nil, 1}, {[]string{agentapi.GatewayGroup}, 0}} {
			user := s.self.ClientFor(authn.User{Name: "gateway", Groups: c.groups})
			results, rejected := s.frontWith(user, s.route, gateway.Config{MaxRequestsPerUnit: requests}).getMany(requests, "web"), 0
			for range requests {
				if result := <-results; result != "200 " {
					require.Equal(t, "429 too many connections from this gateway to the unit's machine", result)
					rejected++
				}
			}
			require.Equal(t, c.rejected, rejected)
			s.Advance(time.Minute)
		}
	})
}
