package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

const (
	sessionLifetime    = 12 * time.Hour
	maxSessions        = 4096
	maxSessionsPerUser = 32
	maxLoginBytes      = 32 << 10
)

// digest stands in for a credential as a map key, so that the time of a lookup reveals nothing about it.
type digest = [sha256.Size]byte

type session struct {
	user, token string
	expires     time.Time
}

// sessions maps cookies to tokens. Browsers send a cookie to every port of a host, so it must not be the token itself.
type sessions struct {
	mu   sync.Mutex
	byID map[digest]session
}

// serveSessionForm logs in or out, and returns to the page that the form was on.
func (h *handler) serveSessionForm(ctx context.Context, w http.ResponseWriter, r *http.Request, p *page) {
	if err := h.origins.Check(r); err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxLoginBytes)
	next := p.With()
	if r.PostFormValue("logout") != "" {
		h.sessions.end(w, r)
	} else {
		token := strings.TrimSpace(r.PostFormValue("token"))
		v := h.viewer(r, token)
		user, err := v.whoAmI(ctx)
		if apierrors.IsUnauthorized(err) {
			h.renderLogin(w, p, http.StatusUnauthorized, "The API server does not accept this token.")
			return
		}
		if err != nil {
			f := describeFailure(err)
			h.renderLogin(w, p, f.Code, f.Title+": "+f.Message)
			return
		}
		h.sessions.begin(w, r, user, token)
		// A service account that cannot list namespaces probably has permissions only in its own.
		if namespace := namespaceOf(user); namespace != "" && p.Namespace == "" {
			if err := v.get(ctx, "/api/v1/namespaces?limit=1", &struct{}{}); apierrors.IsForbidden(err) {
				next = p.With("ns", namespace)
			}
		}
	}
	w.Header().Set("Location", next) // http.Redirect would resolve it against a path that may have lost its prefix
	w.WriteHeader(http.StatusSeeOther)
}

// namespaceOf returns the namespace of a ServiceAccount, or "" for another user.
func namespaceOf(user string) string {
	account, ok := strings.CutPrefix(user, "system:serviceaccount:")
	if !ok {
		return ""
	}
	namespace, _, _ := strings.Cut(account, ":")
	return namespace
}

func (h *handler) renderLogin(w http.ResponseWriter, p *page, code int, notice string) {
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	h.render(w, code, "login", &page{query: p.query, Brand: p.Brand, Title: "Log in", Notice: notice})
}

// token returns the request's token. If there is none, notice may say why.
func (s *sessions) token(r *http.Request) (token, notice string) {
	if token, ok := authn.BearerToken(r); ok {
		return token, ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range r.CookiesNamed(cookieName(r)) {
		if found := s.byID[sha256.Sum256([]byte(c.Value))]; time.Now().Before(found.expires) {
			return found.token, ""
		}
		notice = "Your session has ended. Log in again."
	}
	return "", notice
}

func (s *sessions) begin(w http.ResponseWriter, r *http.Request, user, token string) {
	id := rand.Text()
	http.SetCookie(w, newCookie(r, id, 0))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(r)
	s.limit(maxSessionsPerUser, func(other session) bool { return other.user == user })
	s.limit(maxSessions, func(session) bool { return true })
	s.byID[sha256.Sum256([]byte(id))] = session{user: user, token: token, expires: time.Now().Add(sessionLifetime)}
}

// limit drops expired sessions, and drops the oldest matching sessions so that one more fits.
func (s *sessions) limit(most int, match func(session) bool) {
	var oldest digest
	n, now := 0, time.Now()
	for id, other := range s.byID {
		if !now.Before(other.expires) {
			delete(s.byID, id)
		} else if match(other) {
			if n++; n == 1 || other.expires.Before(s.byID[oldest].expires) {
				oldest = id
			}
		}
	}
	if n >= most {
		delete(s.byID, oldest)
	}
}

func (s *sessions) end(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, newCookie(r, "", -1))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(r)
}

func (s *sessions) forget(r *http.Request) {
	for _, c := range r.CookiesNamed(cookieName(r)) {
		delete(s.byID, sha256.Sum256([]byte(c.Value)))
	}
}

// newCookie sets no Path, so that the browser uses the path at which it found the dashboard.
func newCookie(r *http.Request, value string, maxAge int) *http.Cookie {
	return &http.Cookie{
		Name: cookieName(r), Value: value, MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
	}
}

// cookieName differs between ports, so that two dashboards on one host do not overwrite each other's cookie.
func cookieName(r *http.Request) string {
	sum := sha256.Sum256([]byte(r.Host))
	return fmt.Sprintf("keelson-session-%x", sum[:4])
}
