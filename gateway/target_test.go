package gateway_test

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/forwarding/forwardingtest"
)

func echoTarget(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.Host, " ", r.RequestURI, r.Header.Get("Authorization"))
}

func (f *front) send(r forwardingtest.Request) string {
	conn, err := f.dial(f.t.Context(), "tcp", "")
	require.NoError(f.t, err)
	return r.Send(f.t, conn)
}

func (s *service) frontWithRewrite(rewrite func(*http.Request)) *front {
	return s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
		target, err := s.route(r)
		target.Rewrite = rewrite
		return target, err
	}, gateway.Config{})
}

func TestTheRouteAndTheUnitSeeTheSameTarget(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoTarget
		web := s.start("web", serving(0))
		for _, http2 := range []bool{false, true} {
			var routed, requestURI string
			f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
				routed, requestURI = r.Host+" "+r.URL.RequestURI(), r.RequestURI
				return gateway.Target{Unit: web, Port: "http", HTTP2: http2}, nil
			}, gateway.Config{})
			for _, c := range forwardingtest.Cases("web") {
				routed = ""
				status, body, _ := strings.Cut(f.send(c.Request), " ")
				require.Equal(t, c.Status, status, "%s: %s", c, body)
				if c.Forwarded == "" {
					require.Empty(t, routed, c)
					continue
				}
				require.Equal(t, "web "+c.Forwarded, body, c)
				require.Equal(t, body, routed, c)
				require.True(t, requestURI == c.Forwarded || (requestURI[0] == '/' && strings.HasSuffix(c.Target, requestURI)), requestURI)
			}
		}
	})
}

func TestRewritesOfThePath(t *testing.T) {
	const rejected = "400 the request's path or query is invalid for this route"
	replace := func(old, replacement string) func(*http.Request) {
		return func(out *http.Request) { out.URL.Path = replacement + strings.TrimPrefix(out.URL.Path, old) }
	}
	both := func(out *http.Request) {
		out.URL.Path, out.URL.RawPath = "/t/{x}"+out.URL.Path, "/t/{x}"+out.URL.RawPath
	}
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoTarget
		s.start("web", serving(0))
		for i, c := range []struct {
			rewrite      func(*http.Request)
			target, want string
		}{
			{rewrite: replace("", "/alice"), target: "/a%2Fb/{c}", want: "200 web /alice/a%2Fb/%7Bc%7D"},
			{rewrite: replace("", "/alice"), target: "http://web", want: "200 web /alice/"},
			{rewrite: replace("/app", ""), target: "/app/a%2Fb", want: "200 web /a%2Fb"},
			{rewrite: replace("/app", ""), target: "/app", want: "200 web /"},
			{rewrite: replace("/app", "/alice"), target: "/app%2Fa", want: "200 web /alice/a"},
			{rewrite: both, target: "/a%2Fb/{c}", want: "200 web /t/%7Bx%7D/a%2Fb/%7Bc%7D"},
			{rewrite: both, target: "/a", want: "200 web /t/%7Bx%7D/a"},
			{rewrite: func(out *http.Request) { out.URL.RawPath = "/a/b%2F{c}" }, target: "/a%2Fb/{c}", want: "200 web /a/b%2F%7Bc%7D"},
			{rewrite: func(out *http.Request) { out.URL.RawPath = "/other" }, target: "/a%2Fb", want: "200 web /a%2Fb"},
			{rewrite: func(out *http.Request) { out.URL.RawPath = "" }, target: "/a%2Fb", want: "200 web /a/b"},
			{rewrite: func(out *http.Request) { out.URL = out.URL.JoinPath("d") }, target: "/a%2Fb/{c}", want: "200 web /a%2Fb/%7Bc%7D/d"},
			{rewrite: func(out *http.Request) { out.URL.Opaque = "/{a}" }, target: "/b", want: "200 web /{a}"},
			{rewrite: replace("/app", ""), target: "/apphttp://bob/f", want: rejected},
			{rewrite: replace("/app", "/alice/"), target: "/app../bob", want: rejected},
			{rewrite: func(out *http.Request) { out.URL.RawQuery = "p=" + out.URL.Path + "&user=alice" }, target: "/%23", want: rejected},
		} {
			require.Equal(t, c.want, s.frontWithRewrite(c.rewrite).send(forwardingtest.Request{Host: "web", Target: c.target}), "case %d", i)
		}
	})
}

func TestARejectedRewriteIsNotTriedAtOtherUnits(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(3, serving(0))
		attempts := 0
		f := s.frontWithRewrite(func(out *http.Request) {
			attempts++
			out.URL.Path = strings.Replace(out.URL.Path, "/app", "/alice/", 1)
		})
		require.Equal(t, "400 the request's path or query is invalid for this route", f.get("pool/app../bob"))
		require.Equal(t, 1, attempts)
		require.Zero(t, s.connections.Load())
	})
}

func TestTargetsBehindOtherHandlers(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = echoTarget
		s.start("web", serving(0))
		g, err := gateway.New(s.Client(), apps.Kind(), s.route, gateway.Config{})
		require.NoError(t, err)
		defer g.Close()
		serve := func(method, target string) string {
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, nil)
			r.Host, r.URL.Scheme = "web", "https" // as middleware does for X-Forwarded-Proto
			if target == "*" {
				g.ServeHTTP(w, r)
			} else {
				http.StripPrefix("/app", g).ServeHTTP(w, r)
			}
			return fmt.Sprint(w.Code, " ", w.Body)
		}
		require.Equal(t, "200 web /a%2Fb/%7Bc%7D", serve(http.MethodGet, "/app/a%2Fb/{c}"))
		require.Equal(t, "200 web /", serve(http.MethodGet, "/app"))
		require.Equal(t, "200 web /a/b%2Fc", serve(http.MethodGet, "/app%2Fa/b%2Fc"))
		require.Contains(t, serve(http.MethodGet, "/apphttp://bob/f"), "400 the request's path")
		require.Contains(t, serve(http.MethodOptions, "*"), `400 invalid request target "*"`)
	})
}

// testFields lists the fields whose names begin with X, other than those that the gateway sets.
func testFields(h http.Header) string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if name[0] == 'X' && !slices.Contains([]string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"}, name) {
			fields = append(fields, name+"="+strings.Join(h[name], ","))
		}
	}
	return strings.Join(fields, " ")
}

func TestOtherSpellingsOfHeaders(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			fmt.Fprint(w, testFields(r.Header), "|", testFields(r.Trailer))
		}
		s.start("web", serving(0))
		plain := s.front(gateway.Config{})
		rewriting := s.frontWithRewrite(func(out *http.Request) {
			out.Header.Set("X-User", "alice")
			out.Header.Set("X_Plan", "free")
			out.Header.Del("X-Role")
			out.Header.Del("X_Debug")
		})
		post := func(f *front, header, trailer http.Header) string {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://web", io.MultiReader(strings.NewReader("body")))
			require.NoError(t, err)
			r.Header, r.Trailer = header, trailer
			return summarize(f.Do(r))
		}
		spell := func(separator rune, names ...string) http.Header {
			h := http.Header{}
			for _, name := range names {
				h.Set(strings.ReplaceAll(name, "-", string(separator)), "forged")
			}
			return h
		}
		for range 2 {
			for _, separator := range "-_.!#$%&'*+^`|~" {
				untrusted := spell(separator, "X-Forwarded-For", "X-Real-Ip", "X-Remote-User")
				require.Equal(t, "200 |", post(plain, untrusted, untrusted))
				owned := spell(separator, "X-User", "X-Plan", "X-Role")
				require.Equal(t, "200 X-User=alice X_plan=free|", post(rewriting, owned, nil))
				require.Equal(t, "200 X-User=alice X_plan=free|", post(rewriting, http.Header{}, owned))
			}
			require.Equal(t, "200 X-User=alice X_plan=free|", post(rewriting, http.Header{"X_plan": {"free"}, "X.plan": {"gold"}}, nil))
			require.Equal(t, "200 X-User=alice X_plan=free|", post(rewriting, http.Header{"X_plan": {"free"}, "X-Plan": {"gold"}}, nil))
			require.Equal(t, "200 X-User=alice X_plan=free|", post(rewriting, http.Header{"X_debug": {"1"}, "X.debug": {"1"}}, nil))
			require.Contains(t, post(rewriting, http.Header{"X_plan": {"free"}, "X-Plan": {"free"}}, nil), "X_plan=free")
			require.Equal(t, "200 X-User=alice X_plan=free|", post(rewriting, http.Header{"X_user": {"alice"}, "X-User": {"alice"}}, nil))
			require.Equal(t, "200 X-Team=a|", post(plain, http.Header{"X-Team": {"a"}, "X.team": {"b"}}, http.Header{"X_team": {"c"}}))
			require.Equal(t, "200 X.b=2 X_a=1|X_c=3", post(plain, http.Header{"X_a": {"1"}, "X.b": {"2"}}, http.Header{"X_c": {"3"}}))
			plain.useHTTP2()
			rewriting.useHTTP2()
		}
		hopByHop := http.Header{"Connection": {"X-Sum, X-User, X.User, X_Plan"}}
		require.Equal(t, "200 |", post(s.front(gateway.Config{}), hopByHop, http.Header{"X-Sum": {"1"}}))
		require.Equal(t, "200 X-User=alice X_plan=free|", rewriting.send(forwardingtest.Request{
			Host: "web", Target: "/", Header: []string{"Connection: X-User, X.User, X_Plan"},
		}))
	})
}

func TestTheRouteIsAskedWithoutTheHeadersThatConnectionNames(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, testFields(r.Header)) }
		s.start("web", serving(0))
		var routed string
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			routed = testFields(r.Header)
			return s.route(r)
		}, gateway.Config{})
		header := []string{"Connection: keep-alive, x-team", "Connection: X-Real-IP", "X-Team: a", "X.Team: b", "X-Real-IP: c", "X-Other: d"}
		require.Equal(t, "200 X-Other=d", f.send(forwardingtest.Request{Host: "web", Target: "/", Header: header}))
		require.Equal(t, "X-Other=d X-Real-Ip=c", routed, "a client must not hide what only the route gets")
	})
}

func TestAClientCannotHideAHeaderThatTheRouteDependsOn(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) }
		web, other := s.start("web", serving(0)), s.start("other", serving(0))
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			target := gateway.Target{Unit: web, Port: "http"}
			if r.Header.Get("X-Blocked") != "" || (r.URL.Path == "/private" && r.Header.Get("X-User") == "") {
				return target, &gateway.Error{Code: http.StatusForbidden}
			}
			if r.Header.Get("X-Canary") != "" {
				target.Unit = other
			}
			if tenant := r.Header.Get("X-Tenant"); tenant != "" {
				target.Rewrite = func(out *http.Request) { out.URL.Path = "/" + tenant + out.URL.Path }
			}
			return target, nil
		}, gateway.Config{})
		hiding := func(name, path string) string {
			return f.send(forwardingtest.Request{Host: "web", Target: path, Header: []string{"Connection: " + name, name + ": alice"}})
		}
		require.Equal(t, "403 Forbidden", hiding("X-Blocked", "/"))
		require.Equal(t, "403 Forbidden", hiding("X-User", "/private"))
		require.Equal(t, "400 a needed header is named in Connection, or has two spellings", hiding("X-Canary", "/"))
		require.Equal(t, "200 /alice/a", hiding("X-Tenant", "/a"))
	})
}

func TestTheRouteAndTheUnitSeeTheSameSpellings(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, testFields(r.Header)) }
		s.start("web", serving(0))
		var routed string
		f := s.frontWith(s.Client(), func(r *http.Request) (gateway.Target, error) {
			routed = testFields(r.Header)
			return s.route(r)
		}, gateway.Config{})
		for _, c := range []struct{ sent, want string }{
			{sent: "X_Team: a, X-Team: b", want: "X-Team=b"},
			{sent: "X_Team: a, X.Team: b, X-Other: c", want: "X-Other=c"},
			{sent: "X_Team: a, X.Team: b, X-Team: a", want: "X-Team=a"},
			{sent: "X_Team: a, X-Team: a", want: "X-Team=a X_team=a"},
			{sent: "X_Team: a, X.Team: a", want: "X.team=a X_team=a"},
		} {
			got := f.send(forwardingtest.Request{Host: "web", Target: "/", Header: strings.Split(c.sent, ", ")})
			require.Equal(t, "200 "+c.want, got, c.sent)
			require.Equal(t, c.want, routed, c.sent)
		}
	})
}

func TestTheForwardedHostIsNoList(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header["X-Forwarded-Host"]) }
		web := s.start("web", serving(0))
		f := s.frontWith(s.Client(), func(*http.Request) (gateway.Target, error) {
			return gateway.Target{Unit: web, Port: "http"}, nil
		}, gateway.Config{})
		require.Equal(t, "200 [alice:80%2Cbob]", f.send(forwardingtest.Request{Host: "alice:80,bob", Target: "/"}))
	})
}

func TestARejectedRewriteIsNotSentOnAKeptConnection(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) }
		s.start("web", serving(0))
		f := s.frontWithRewrite(func(out *http.Request) { out.URL.Path = strings.Replace(out.URL.Path, "/app", "/alice/", 1) })
		for _, query := range []string{"", "?h2"} {
			require.Equal(t, "200 /alice/a", f.get("web/appa"+query))
			require.Equal(t, "400 the request's path or query is invalid for this route", f.get("web/app../bob"+query))
			require.Equal(t, "200 /alice/b", f.get("web/appb"+query))
		}
		require.EqualValues(t, 2, s.connections.Load())
	})
}
