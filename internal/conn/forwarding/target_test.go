package forwarding_test

import (
	"bufio"
	"bytes"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
	"github.com/keelson-dev/keelson/internal/conn/forwarding/forwardingtest"
)

func parse(target string) (*http.Request, error) {
	return http.ReadRequest(bufio.NewReader(strings.NewReader("GET " + target + " HTTP/1.1\r\nHost: web\r\n\r\n")))
}

// deliver returns a request with that URL as a server reads it.
func deliver(t *testing.T, u *url.URL) *http.Request {
	var wire bytes.Buffer
	require.NoError(t, (&http.Request{URL: u, Host: "web"}).Write(&wire))
	r, err := http.ReadRequest(bufio.NewReader(&wire))
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(r.RequestURI, "/"), "%q is not in origin form", r.RequestURI)
	require.NotContains(t, r.RequestURI, "#")
	return r
}

// segments splits a target's path at its separators, and then decodes it, without net/url's choice between Path and RawPath.
func segments(t *testing.T, target string) []string {
	rawPath, _, _ := strings.Cut(target, "?")
	all := strings.Split(rawPath, "/")[1:]
	for i := range all {
		var err error
		all[i], err = url.PathUnescape(all[i])
		require.NoError(t, err)
	}
	return all
}

func FuzzTheBackendGetsWhatTheRouteSaw(f *testing.F) {
	for _, c := range forwardingtest.Cases("web") {
		f.Add(c.Target, uint8(2))
	}
	f.Add("/alice%2Fx/a%2Fb/a/b", uint8(6))
	f.Fuzz(requireSameTarget)
}

func TestRandomTargets(t *testing.T) {
	starts := []string{"/", "/", "/", "//", "http://web", "http://u@web/", "x:"}
	parts := strings.Fields(`/ / / a alice x . .. %2F %2f %2e %5C %25 %23 %3F \ ; ? # { ü * : @ ( http://`)
	random := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		target := starts[random.IntN(len(starts))]
		for range random.IntN(9) {
			target += parts[random.IntN(len(parts))]
		}
		requireSameTarget(t, target, uint8(random.IntN(8)))
	}
}

func requireSameTarget(t *testing.T, target string, trimmed uint8) {
	sent, err := parse(target)
	if err != nil {
		return
	}
	before := *sent.URL
	routed, err := forwarding.Check(sent)
	require.Equal(t, before, *sent.URL, "a handler must not change its request")
	if err != nil {
		return
	}
	got := deliver(t, routed.URL)
	require.Equal(t, routed.URL.Path, got.URL.Path)
	require.Equal(t, routed.URL.EscapedPath(), got.URL.EscapedPath())
	require.Equal(t, sent.URL.RawQuery, got.URL.RawQuery)
	want := segments(t, got.RequestURI)
	if strings.HasPrefix(sent.RequestURI, "/") {
		require.Equal(t, segments(t, sent.RequestURI), want)
	}

	prefixed := *routed.URL
	prefixed.Path = "/alice/x" + prefixed.Path
	require.NoError(t, forwarding.CheckRewritten(&prefixed, routed.URL))
	require.Equal(t, append([]string{"alice", "x"}, want...), segments(t, deliver(t, &prefixed).RequestURI))

	replaced := *routed.URL
	wantPath := "/alice/" + replaced.Path[min(int(trimmed), len(replaced.Path)):]
	replaced.Path = wantPath
	if forwarding.CheckRewritten(&replaced, routed.URL) == nil {
		got = deliver(t, &replaced)
		require.Equal(t, wantPath, got.URL.Path)
		require.True(t, strings.HasPrefix(path.Clean(strings.ReplaceAll(got.URL.Path, `\`, "/"))+"/", "/alice/"), got.RequestURI)
	}
}

func TestRemainingSegmentsKeepTheirEncoding(t *testing.T) {
	for _, c := range []struct{ target, path, rawPath, want string }{
		{target: "/a%2Fb/a/b", path: "/a/b/a/b/a/b", want: "/a/b/a%2Fb/a/b"},
		{target: "/a%2Fb/c", path: "/a/b/c/index", want: "/a%2Fb/c/index"},
		{target: "/a%2Fb", path: "/a/b.json", want: "/a%2Fb.json"},
		{target: "/a%2Fb/old/c%2Fd", path: "/a/b/n w/c/d", want: "/a%2Fb/n%20w/c%2Fd"},
		{target: "/app/a%2Fb/x/c%2Fd/raw", path: "/v1/a/b/x/c/d/blob", want: "/v1/a%2Fb/x/c%2Fd/blob"},
		{target: "/x%2Falice/f", path: "/tenants/alice/f", want: "/tenants/alice/f"},
		{target: "/app%2Fa", path: "/a", rawPath: "%2Fa", want: "/a"},
		{target: "/a%2Fb", path: "/fixed", want: "/fixed"},
		{target: "/a%2Fb", path: "", want: "/"},
	} {
		r, err := parse(c.target)
		require.NoError(t, err)
		u := *r.URL
		u.Path = c.path
		if c.rawPath != "" {
			u.RawPath = c.rawPath
		}
		require.NoError(t, forwarding.CheckRewritten(&u, r.URL))
		require.Equal(t, c.want, u.RequestURI(), "%+v", c)
	}
}

func TestOrdinaryRequestsNeedNoAllocation(t *testing.T) {
	for _, target := range []string{"/", "/static/app.v2.js?a=1&b=%20", "/a%2Fb/(c)", "/a%20b"} {
		r, err := parse(target)
		require.NoError(t, err)
		r.Header = http.Header{"Accept": {"*/*"}, "X-Request-Id": {"1"}, "Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
		rewritten := *r.URL
		if rewritten.RawPath == "" {
			rewritten.Path = "/alice" + rewritten.Path
		}
		var checkErr, rewriteErr error
		require.Zero(t, testing.AllocsPerRun(100, func() {
			_, checkErr = forwarding.Check(r)
			rewriteErr = forwarding.CheckRewritten(&rewritten, r.URL)
			forwarding.DropH2C(r.Header)
		}), target)
		require.NoError(t, checkErr)
		require.NoError(t, rewriteErr)
	}
}
