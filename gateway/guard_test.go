package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
)

// speakHTTP2 makes the server's client use HTTP/2, with or without TLS.
func (s *runningServer) speakHTTP2() {
	transport := s.Transport.(*http.Transport)
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetUnencryptedHTTP2(true)
}

// serveFunc starts a server at port 80.
type serveFunc func(gateway.Definition, gateway.ServerConfig) *runningServer

// forEachProtocol runs a test with a client of HTTP/1, and with one of HTTP/2.
func forEachProtocol(t *testing.T, test func(t *testing.T, s *service, serve serveFunc)) {
	for _, protocol := range []string{"HTTP1", "HTTP2"} {
		t.Run(protocol, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				s.handler = respondAfter
				test(t, s, func(part gateway.Definition, cfg gateway.ServerConfig) *runningServer {
					cfg.Address = ":80"
					server := runServer(t, s.Client(), part, cfg)
					if protocol == "HTTP2" {
						server.speakHTTP2()
					}
					return server
				})
			})
		})
	}
}

// postWithPause sends a body of two bytes with a pause between them.
func (s *runningServer) postWithPause(contentType string, pause time.Duration) string {
	body, upload := io.Pipe()
	done := make(chan struct{})
	defer close(done)
	go func() {
		defer upload.Close()
		fmt.Fprint(upload, "a")
		select {
		case <-time.After(pause):
			fmt.Fprint(upload, "b")
		case <-done:
		}
	}()
	return summarize(s.Post("http://web/", contentType, body))
}

const stalled = "408 the request's body has not arrived in time"

func TestAStalledUploadReleasesItsPlace(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		s.start("web", serving(0))
		part := gateway.Define(apps, routeToWeb)
		server := serve(part, gateway.ServerConfig{Config: gateway.Config{MaxRequests: 1}})
		require.Equal(t, stalled, server.postWithPause("text/plain", 61*time.Second))
		require.Equal(t, "200 doneab", server.postWithPause("text/plain", 59*time.Second))
		require.Equal(t, stalled, server.postWithPause("application/grpc", 61*time.Second), "the unit's port has no HTTP/2")

		require.Equal(t, stalled, serve(part, gateway.ServerConfig{StallTimeout: time.Second}).postWithPause("text/plain", 2*time.Second))
		require.Equal(t, "200 doneab", serve(part, gateway.ServerConfig{StallTimeout: -1}).postWithPause("text/plain", time.Hour))
	})
}

func TestAStallCountsOnlyWhileTheBodyIsRead(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		readLate := func(http.Handler, client.Client) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = r.Body.Read(make([]byte, 1))
				time.Sleep(5 * time.Minute)
				rest, err := io.ReadAll(r.Body)
				fmt.Fprint(w, string(rest), " ", err != nil)
			})
		}
		server := serve(gateway.Define(apps, routeToWeb).Wrap(readLate), gateway.ServerConfig{})
		require.Equal(t, "200 b false", server.postWithPause("text/plain", 5*time.Minute+59*time.Second))
		require.Equal(t, "200 true", server.postWithPause("text/plain", 5*time.Minute+61*time.Second))
	})
}

// The uploads of an HTTP/2 connection share a flow-control window, which a large one fills while it waits for its unit.
func TestAnUploadThatWaitsForAnotherHasNotStalled(t *testing.T) {
	const large = 2 << 20
	for name, c := range map[string]struct {
		size          int
		unknownLength bool
		pause         time.Duration
		want          string
	}{
		"behind a large one":           {size: large, want: "200 doneab"},
		"behind one of unknown length": {size: large, unknownLength: true, want: "200 doneab"},
		"stalls after a large one":     {size: large, pause: 10 * time.Minute, want: stalled},
		"stalls beside a small one":    {size: 100 << 10, pause: 61 * time.Second, want: stalled},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				s.handler = respondAfter
				s.start("web", serving(0))
				delay := func(next http.Handler, _ client.Client) http.Handler {
					return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if r.URL.Path == "/late" {
							time.Sleep(150 * time.Second)
						}
						next.ServeHTTP(w, r)
					})
				}
				server := runServer(t, s.Client(), gateway.Define(apps, routeToWeb).Wrap(delay), gateway.ServerConfig{Address: ":80"})
				server.speakHTTP2()

				var body io.Reader = strings.NewReader(strings.Repeat("a", c.size))
				if c.unknownLength {
					body = io.MultiReader(body)
				}
				late := make(chan string, 1)
				go func() { late <- summarize(server.Post("http://web/late", "text/plain", body)) }()
				time.Sleep(time.Second)

				response := server.postWithPause("text/plain", c.pause)
				require.Equal(t, len("200 done")+c.size, len(<-late))
				require.Equal(t, c.want, response)
			})
		})
	}
}

func TestStalledUploadsDoNotExcuseEachOther(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		s.start("web", serving(0))
		server := serve(gateway.Define(apps, routeToWeb), gateway.ServerConfig{})
		responses := make(chan string, 3)
		for range cap(responses) {
			go func() { responses <- server.postWithPause("text/plain", 61*time.Second) }()
			time.Sleep(10 * time.Second)
		}
		requireAll(t, cap(responses), responses, stalled)
	})
}

func TestAStreamInBothDirectionsMayPause(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			control := http.NewResponseController(w)
			_, _ = control.EnableFullDuplex(), control.Flush()
			respondAfter(w, r)
		}
		s.start("web", serving(0))
		server := serve(gateway.Define(apps, routeToWeb), gateway.ServerConfig{})
		require.Equal(t, "200 doneab", server.postWithPause("text/plain", time.Hour))
	})
}

func TestAGRPCCallMayPause(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = respondAfter
		s.start("web", serving(0))
		route := func(r *http.Request, c client.Client) (gateway.Target, error) {
			target, err := routeToWeb(r, c)
			target.HTTP2 = true
			return target, err
		}
		server := runServer(t, s.Client(), gateway.Define(apps, route), gateway.ServerConfig{Address: ":80"})
		server.speakHTTP2()
		require.Equal(t, "200 doneab", server.postWithPause("application/grpc+proto", time.Hour))
		require.Equal(t, stalled, server.postWithPause("text/plain", time.Hour))
	})
}

func TestTheApplicationsReadDeadlineApplies(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		s.start("web", serving(0))
		limit := func(next http.Handler, _ client.Client) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Second))
				next.ServeHTTP(w, r)
			})
		}
		server := serve(gateway.Define(apps, routeToWeb).Wrap(limit), gateway.ServerConfig{})
		require.Equal(t, stalled, server.postWithPause("text/plain", 2*time.Second))
	})
}

func TestHeadersAreLimited(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, s *service, serve serveFunc) {
		s.start("web", serving(0))
		send := func(server *runningServer, fields, size int) string {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://web/", nil)
			require.NoError(t, err)
			for i := range fields {
				request.Header.Set(fmt.Sprint("X-", i), strings.Repeat("a", size))
			}
			return summarize(server.Do(request))
		}
		part := gateway.Define(apps, routeToWeb)
		server := serve(part, gateway.ServerConfig{})
		require.Equal(t, "200 done", send(server, 1, 127<<10))
		require.Regexp(t, "^431|larger than peer's advertised limit", send(server, 1, 137<<10))
		require.Equal(t, "200 done", send(server, 990, 1))
		require.Regexp(t, "^431", send(server, 1001, 1))
		require.Equal(t, "200 done", send(serve(part, gateway.ServerConfig{MaxHeaderBytes: 1 << 20}), 1, 900<<10))
	})
}
