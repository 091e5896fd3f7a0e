package manual_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func requireLogin(admits func(session, host string) bool, next http.Handler) http.Handler {
	const name = "__Host-session" // with this prefix, browsers let no other host set the cookie
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if origin := r.Header.Get("Origin"); origin != "" && origin != "https://"+r.Host {
			http.Error(w, "the request is from another origin", http.StatusForbidden)
			return
		}
		session, err := r.Cookie(name)
		if err != nil || !admits(session.Value, r.Host) {
			http.Redirect(w, r, "https://login.example.com/", http.StatusSeeOther)
			return
		}
		cookies := strings.Split(strings.Join(r.Header.Values("Cookie"), ";"), ";")
		cookies = slices.DeleteFunc(cookies, func(cookie string) bool { return strings.HasPrefix(strings.TrimSpace(cookie), name) })
		r = r.Clone(r.Context())
		r.Header.Set("Cookie", strings.Join(cookies, ";")) // the unit must not see the session
		next.ServeHTTP(w, r)
	})
}

func TestRequireLogin(t *testing.T) {
	admits := func(session, host string) bool { return session == "ann" && host == "ann.example.com" }
	unit := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Header.Get("Cookie")) })
	for _, c := range []struct {
		name, origin, cookie string
		code                 int
	}{
		{name: "navigation", cookie: "theme=dark; __Host-session=ann", code: http.StatusOK},
		{name: "own origin", origin: "https://ann.example.com", cookie: "theme=dark; __Host-session=ann", code: http.StatusOK},
		{name: "other tenant's page", origin: "https://bob.example.com", cookie: "__Host-session=ann", code: http.StatusForbidden},
		{name: "other tenant's session", cookie: "__Host-session=bob", code: http.StatusSeeOther},
		{name: "no session", cookie: "theme=dark", code: http.StatusSeeOther},
	} {
		t.Run(c.name, func(t *testing.T) {
			request := httptest.NewRequest(http.MethodGet, "https://ann.example.com/", nil)
			request.Header.Set("Origin", c.origin)
			request.Header.Set("Cookie", c.cookie)
			response := httptest.NewRecorder()
			requireLogin(admits, unit).ServeHTTP(response, request)
			require.Equal(t, c.code, response.Code)
			if c.code == http.StatusOK {
				require.Equal(t, "theme=dark", response.Body.String())
			}
		})
	}
}
