package hook

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

const maxRedirects = 10 // as in net/http

// followWithin returns a redirect policy that stays on the server of a webhook, which is configured at named and reached at dialed.
// A review may contain a Secret or a token, and is meant for that server alone.
func followWithin(named, dialed *url.URL) func(*http.Request, []*http.Request) error {
	return func(next *http.Request, via []*http.Request) error {
		if !sameServer(next.URL, named) && !sameServer(next.URL, dialed) {
			return fmt.Errorf("the webhook redirects to %s://%s: only redirects within https://%s are followed",
				next.URL.Scheme, next.URL.Host, named.Host)
		}
		if len(via) >= maxRedirects {
			return fmt.Errorf("stopped after %d redirects", maxRedirects)
		}
		next.URL.User, next.URL.Host, next.Host = nil, dialed.Host, named.Host
		return nil
	}
}

func sameServer(a, b *url.URL) bool {
	return a.Scheme == b.Scheme && strings.EqualFold(a.Hostname(), b.Hostname()) && cmp.Or(a.Port(), "443") == cmp.Or(b.Port(), "443")
}
