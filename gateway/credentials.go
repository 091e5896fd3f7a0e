package gateway

import (
	"net/http"
	"slices"
	"strings"
)

const (
	socketToken     = "base64url.bearer.authorization.k8s.io." // a WebSocket subprotocol, see package authn
	dashboardCookie = "keelson-session-"                       // browsers send it to every port of the dashboard's host
)

// removeCredentials removes from a request whatever the API or the dashboard would take for a user's identity.
func removeCredentials(h http.Header) {
	for name := range h {
		if name == "Authorization" || strings.HasPrefix(name, "Impersonate-") || strings.HasPrefix(name, "X-Remote-") {
			delete(h, name)
		}
	}
	removeElements(h, "Sec-Websocket-Protocol", ",", socketToken)
	removeElements(h, "Cookie", ";", dashboardCookie)
}

// removeElements removes the elements with a prefix from a header that is a list.
func removeElements(h http.Header, name, separator, prefix string) {
	if !slices.ContainsFunc(h[name], func(value string) bool { return strings.Contains(value, prefix) }) {
		return
	}
	var kept []string
	for element := range strings.SplitSeq(strings.Join(h[name], separator), separator) {
		if element = strings.TrimSpace(element); !strings.HasPrefix(element, prefix) {
			kept = append(kept, element)
		}
	}
	if delete(h, name); len(kept) > 0 {
		h.Set(name, strings.Join(kept, separator+" "))
	}
}
