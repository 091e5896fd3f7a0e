package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestMain(m *testing.M) { measure.TestMain(m, main) }

// TestShortRun takes every scenario, and asserts no aim.
func TestShortRun(t *testing.T) {
	testenv.Need(t, "network namespaces, ip and nft", "unshare", "--net", "sh", "-c", "ip link add type veth && nft list tables")
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	var out strings.Builder
	args := []string{"-rate", "3", "-outage", "1s", "-grace", "1s", "-settle", "2s"}
	require.NoError(t, command(t.Context(), args, &out, t.Output()))
	for _, f := range unitFaults() {
		require.Regexp(t, `\| `+f.name+` \|.* (met|missed) \| 0 of [1-9]`, out.String())
	}
	for _, sc := range scenarios() {
		require.Regexp(t, `\| `+sc.name+` \| 0 of [1-9]`, out.String())
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestUsersNoticeFailures(t *testing.T) {
	for name, c := range map[string]struct {
		response    string
		failed, cut int
	}{
		"no response": {"", 2, 0},
		"error":       {"HTTP/1.1 502 Bad Gateway\r\n\r\nGET", 2, 0},
		"wrong body":  {"HTTP/1.1 200 OK\r\n\r\nGE", 2, 0},
		"no upgrade":  {"HTTP/1.1 200 OK\r\n\r\nGET", 1, 0},
		"cut stream":  {"HTTP/1.1 101 Switching Protocols\r\nUnit: a\r\n\r\n", 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
					defer conn.Close()
					fmt.Fprint(conn, c.response)
				}
			}))
			defer server.Close()
			u := users{gateway: server.Listener.Addr().String(), dial: new(net.Dialer).DialContext, tally: &tally{log: log.New(t.Output(), "", 0)}}
			u.request(t.Context(), 0)
			u.stream(t.Context(), t.Context())
			r := u.tally.snapshot()
			require.Equal(t, 2, r.requests)
			require.Equal(t, c.failed, r.failed)
			require.Len(t, r.excusing([]string{"b"}).cut, c.cut)
			require.Equal(t, c.cut, r.excusing([]string{"a"}).endedWithUnit)
		})
	}
}

func TestProbesCountByTheirBeginning(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	p := prober{probes: []probe{
		{began: at(1), took: time.Second, err: io.EOF},
		{began: at(3), took: time.Second, err: io.EOF},
		{began: at(4), took: 2 * time.Second},
		{began: at(2), took: 5 * time.Second, err: io.EOF},
		{began: at(5), took: time.Second},
	}}
	first, found := p.firstFailure(at(2))
	require.True(t, found)
	require.Equal(t, at(2), first)
	sum := p.between(at(2), at(5))
	require.Equal(t, period{requests: 3, failed: 2, median: 2 * time.Second, p95: 5 * time.Second, lastErr: io.EOF}, sum)
	require.True(t, sum.failsAtMost(67))
	require.False(t, sum.failsAtMost(66))
	require.False(t, p.between(at(6), at(7)).failsAtMost(100))
}

func TestInvalidFlags(t *testing.T) {
	for _, args := range [][]string{
		{"-only", "rollout,x"}, {"-only", ""}, {"-rate", "0"}, {"-outage", "0"}, {"-settle", "-1s"}, {"-idle", "-1s"},
		{"-grace", "0"},
	} {
		require.ErrorContains(t, command(t.Context(), args, io.Discard, io.Discard), args[0])
	}
}
