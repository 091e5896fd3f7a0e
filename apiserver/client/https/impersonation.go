package https

import (
	"net/http"
	"net/url"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
)

// impersonate adds the headers that make a request act as another user.
func impersonate(h http.Header, as *authenticationv1.UserInfo) {
	if as.Username == "" {
		return
	}
	h.Set(authenticationv1.ImpersonateUserHeader, as.Username)
	if as.UID != "" {
		h.Set(authenticationv1.ImpersonateUIDHeader, as.UID)
	}
	for _, group := range as.Groups {
		h.Add(authenticationv1.ImpersonateGroupHeader, group)
	}
	for key, values := range as.Extra {
		escaped := strings.ReplaceAll(url.QueryEscape(key), "+", "%20") // servers decode it as a path segment
		for _, value := range values {
			h.Add(authenticationv1.ImpersonateUserExtraHeaderPrefix+escaped, value)
		}
	}
}
