package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
)

const bodyLimit = 8

// limitedServer limits a request as its query specifies: "limit" is middleware or rewrite, and "timeout" is read or context.
func (s *service) limitedServer() *runningServer {
	route := func(r *http.Request, _ client.Client) (gateway.Target, error) {
		target, err := s.route(r)
		if r.URL.Query().Get("limit") == "rewrite" {
			target.Rewrite = func(out *http.Request) { out.Body = http.MaxBytesReader(nil, out.Body, bodyLimit) }
		}
		return target, err
	}
	limit := func(next http.Handler, _ client.Client) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch query := r.URL.Query(); {
			case query.Get("limit") == "middleware":
				http.MaxBytesHandler(next, bodyLimit).ServeHTTP(w, r)
			case query.Get("timeout") == "read":
				assert.NoError(s.t, http.NewResponseController(w).SetReadDeadline(time.Now().Add(time.Minute)))
				next.ServeHTTP(w, r)
			case query.Get("timeout") == "context":
				ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
				defer cancel()
				next.ServeHTTP(w, r.WithContext(ctx))
			default:
				next.ServeHTTP(w, r)
			}
		})
	}
	cfg := gateway.ServerConfig{Address: ":80", Config: gateway.Config{Metrics: s.self.Metrics()}}
	return runServer(s.t, s.Client(), gateway.Define(apps, route).Wrap(limit), cfg)
}

// postRaw sends the rest of a POST after its Host, with \n for CRLF.
func (f *front) postRaw(query, rest string) string {
	conn, err := f.dial(f.t.Context(), "tcp", "pool:80")
	require.NoError(f.t, err)
	defer conn.Close()
	writeRaw(conn, "POST /?"+query+" HTTP/1.1\nHost: pool\n"+rest)
	return summarize(http.ReadResponse(bufio.NewReader(conn), nil))
}

func TestABadRequestGetsA4xxAndCountsAgainstNoUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var first atomic.Value
		var moved atomic.Bool
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if unit := w.Header().Get("Unit"); !first.CompareAndSwap(nil, unit) && first.Load() != unit {
				moved.Store(true)
			}
			if _, err := io.ReadAll(r.Body); err != nil {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}
		s.startSet(2, serving(0))
		server := s.limitedServer()
		for _, protocol := range []string{"concurrency=10&", "concurrency=10&h2&"} {
			for _, c := range []struct{ query, rest, want string }{
				{rest: chunkedField + "\n1\na\nz\n", want: "400"},
				{rest: chunkedField + "\nz\n", want: "400"},
				{rest: chunkedField + "Trailer: Sum\n\n0\nSum\n\n", want: "400"},
				{rest: chunkedField + "Trailer: a b\n\n0\n\n", want: "400"},
				{rest: "Connection: Upgrade\nUpgrade: é\n\n", want: "400"},
				{rest: "Content-Length: 2\n\na" + pauseMark + closeMark, want: "400"},
				{query: "timeout=read", rest: "Content-Length: 2\n\na", want: "408"},
				{query: "limit=middleware", rest: "Content-Length: 9\n\n123456789", want: "413"},
				{query: "limit=middleware", rest: chunkedField + "\n9\n123456789\n0\n\n", want: "413"},
				{query: "limit=rewrite", rest: "Content-Length: 9\n\n123456789", want: "413"},
			} {
				for range 6 {
					assert.Equal(t, c.want, server.postRaw(protocol+c.query, c.rest)[:3], "%s%s %q", protocol, c.query, c.rest)
				}
				assert.Equal(t, "200 ", server.post("pool?limit=middleware&"+protocol, "12345678"))
			}
		}
		assert.False(t, moved.Load(), "the requests have moved to another unit")
		server.useHTTP2()
		for _, query := range []string{"limit=middleware", "limit=middleware&h2", "limit=rewrite&h2"} {
			assert.Equal(t, "413 the request's body is too large", server.post("pool?"+query, "123456789"), query)
		}
		s.requireSeries("requests_total{code=502,set=pool,source=gateway} 0")
	})
}

func TestABodyThatFailsDuringTheResponseCountsAgainstNoUnit(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
			echoLines(w, r)
		}
		s.startSet(1, serving(0))
		server := s.limitedServer()
		server.useHTTP2()
		for _, c := range []struct{ query, contentType, status string }{
			{query: "limit=middleware", contentType: "text/plain"},
			{query: "limit=rewrite&h2", contentType: "text/plain"},
			{query: "limit=middleware&h2", contentType: "application/grpc", status: "8"},
		} {
			body, input := io.Pipe()
			response, err := server.Post("http://pool?"+c.query, c.contentType, body)
			require.NoError(t, err)
			fmt.Fprint(input, "123456789")
			assert.Equal(t, c.status != "", summarize(response, nil) == "200 ", "only gRPC can end with a status")
			assert.Equal(t, c.status, response.Trailer.Get("Grpc-Status"))
			require.NoError(t, input.Close())
		}
		s.requireSeries("broken_responses_total{set=pool} 0", "requests_total{code=5xx,set=pool,source=unit} 0")
	})
}

func TestHeadersBeyondTheLimitOfAnHTTP2UnitGet431(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.serve = func(_ context.Context, listener net.Listener) {
			_ = (&http.Server{Protocols: bothProtocols(), MaxHeaderBytes: 8 << 10, Handler: replyWith(http.StatusOK, "")}).Serve(listener)
		}
		s.startSet(2, serving(0))
		server := s.limitedServer()
		for _, query := range []string{"", "h2"} {
			require.Contains(t, server.postRaw(query, "Cookie: "+strings.Repeat("a", 16<<10)+"\n\n"), "431")
			require.Equal(t, "200 ", server.postRaw(query, "\n"))
		}
	})
}

func TestADeadlineOfTheApplicationGives504(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
		s.startSet(1, serving(0))
		server := s.limitedServer()
		for _, query := range []string{"", "&h2"} {
			require.Equal(t, "504 the unit has not responded in time", server.get("pool?timeout=context"+query))
		}
	})
}
