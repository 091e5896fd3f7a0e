package dashboard_test

import (
	"context"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/runtime/process"
)

func TestMain(m *testing.M) {
	process.Main()
	os.Exit(m.Run())
}

func tokens() map[string]authn.User {
	return map[string]authn.User{"admin-token": {Name: "ann", Groups: []string{"system:masters"}}, "bob-token": {Name: "bob"}}
}

type runnable interface {
	Run(context.Context) error
	Ready(context.Context) error
}

// run runs a cluster or a control plane until stop is called or the test ends.
func run(t testing.TB, c runnable) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- c.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	require.NoError(t, c.Ready(ctx))
	return stop
}

// fixture is a cluster whose API can be made to misbehave, and its dashboard.
type fixture struct {
	*keelson.Cluster
	t         testing.TB
	ui        http.Handler
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) (handled bool)]
}

func start(t testing.TB, cfg keelson.Config) *fixture {
	if cfg.Tokens = tokens(); cfg.Listen == "" {
		cfg.Listener = memnet.Listen("127.0.0.1:6443")
	}
	cluster, err := keelson.New(cfg)
	require.NoError(t, err)
	run(t, cluster)
	f := &fixture{Cluster: cluster, t: t}
	f.ui = dashboard.New(f)
	return f
}

func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if intercept := f.intercept.Load(); intercept == nil || !(*intercept)(w, r) {
		f.Cluster.ServeHTTP(w, r)
	}
}

func (f *fixture) apply(manifest string, options ...client.Option) {
	f.t.Helper()
	_, err := client.Apply(f.t.Context(), f.Client(), f.Kinds(), []byte(manifest), options...)
	require.NoError(f.t, err)
}

// grant replaces bob's permissions in the namespace default.
func (f *fixture) grant(rules string) {
	f.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: bob, namespace: default}, rules: [` + rules + `]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: bob, namespace: default},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: bob}, subjects: [{kind: User, name: bob}]}`)
	synctest.Wait()
}

// advance moves the bubble's clock, and lets periodic work that is due at that instant finish, such as the search for problems.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// tab is a browser tab with its cookies.
type tab struct {
	t       testing.TB
	ui      http.Handler
	cookies []*http.Cookie
}

func logIn(t testing.TB, ui http.Handler, token string) *tab {
	t.Helper()
	b := &tab{t: t, ui: ui}
	w := b.post("?", url.Values{"token": {token}})
	require.Equal(t, http.StatusSeeOther, w.Code, w.Body)
	b.cookies = w.Result().Cookies()
	return b
}

func (b *tab) send(r *http.Request) *httptest.ResponseRecorder {
	for _, c := range b.cookies {
		r.AddCookie(c)
	}
	w := httptest.NewRecorder()
	b.ui.ServeHTTP(w, r)
	return w
}

func (b *tab) post(query string, form url.Values) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, "/ui/"+query, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return b.send(r)
}

func get(query string) *http.Request { return httptest.NewRequest(http.MethodGet, "/ui/"+query, nil) }

// source returns a page's HTML.
func (b *tab) source(query string, code int) string {
	b.t.Helper()
	w := b.send(get(query))
	require.Equal(b.t, code, w.Code, "%s: %s", query, visible(w.Body.String()))
	return w.Body.String()
}

// text returns the words of a page that loads without an error.
func (b *tab) text(query string) string {
	b.t.Helper()
	return visible(b.source(query, http.StatusOK))
}

// names returns the first cell of each row.
func (b *tab) names(query string) (names []string) {
	b.t.Helper()
	for _, match := range regexp.MustCompile(`<a class="name"[^>]*>([^<]*)`).FindAllStringSubmatch(b.source(query, http.StatusOK), -1) {
		names = append(names, match[1])
	}
	return names
}

func visible(page string) string {
	_, main, _ := strings.Cut(page, "<main")
	return strings.Join(strings.Fields(html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString("<"+main, " "))), " ")
}

// links returns the URLs that a pattern's group matches.
func links(page, pattern string) (urls []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(page, -1) {
		urls = append(urls, html.UnescapeString(match[1]))
	}
	return urls
}
