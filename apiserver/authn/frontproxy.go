package authn

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

// The headers in which a server in front of another one says who has sent a request.
const (
	headerRemoteUser  = "X-Remote-User"
	headerRemoteUID   = "X-Remote-Uid"
	headerRemoteGroup = "X-Remote-Group"
	headerRemoteExtra = "X-Remote-Extra-"
)

// DropCredentials removes from the headers of a request that is passed on what says who its client is: whoever gets a token could use it.
func DropCredentials(h http.Header) {
	h.Del("Authorization")
	for sent := range h {
		if name := forwarding.Hyphenated(sent); strings.HasPrefix(name, "X-Remote-") || strings.HasPrefix(name, "Impersonate-") {
			delete(h, sent)
		}
	}
	protocols := h["Sec-Websocket-Protocol"]
	if !slices.ContainsFunc(protocols, func(s string) bool { return strings.Contains(s, socketToken) }) {
		return
	}
	var left []string
	for protocol := range strings.SplitSeq(strings.Join(protocols, ","), ",") {
		if protocol = strings.TrimSpace(protocol); !strings.HasPrefix(protocol, socketToken) {
			left = append(left, protocol)
		}
	}
	h.Del("Sec-Websocket-Protocol")
	if len(left) > 0 {
		h.Set("Sec-Websocket-Protocol", strings.Join(left, ", "))
	}
}

// SetRemote writes a user into the headers of a request that is passed on to another API server, instead of the client's credentials. Where a
// proxy passes it on, that comes after the headers are removed that the client's Connection header names, or this one's could be among them.
func SetRemote(h http.Header, u User) {
	DropCredentials(h)
	h.Set(headerRemoteUser, u.Name)
	if u.UID != "" {
		h.Set(headerRemoteUID, u.UID)
	}
	for _, g := range u.Groups {
		h.Add(headerRemoteGroup, g)
	}
	for key, values := range u.Extra {
		for _, v := range values {
			h.Add(headerRemoteExtra+escapeHeader(key), v)
		}
	}
}

// escapeHeader makes a key fit into a header's name, as client-go does: what is no token is percent-encoded.
func escapeHeader(key string) string {
	var b strings.Builder
	for i := range len(key) {
		c := key[i]
		if c == '%' || c > '~' || c <= ' ' || strings.IndexByte(`()<>@,;:\"/[]?={}`, c) >= 0 {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// FrontProxy knows users by what a server in front of this one says in X-Remote-User, -Uid, -Group and -Extra-. proxy tells who has really sent
// the request, such as Certificates, and only those named are believed; others get what proxy says of them as if there were no headers,
// which is false. A nil proxy believes everybody, for a server that nobody else reaches, in the same program.
func FrontProxy(proxy Authenticator, names ...string) Authenticator {
	names = slices.Clone(names)
	return Func(func(r *http.Request) (User, bool, error) {
		name := r.Header.Get(headerRemoteUser)
		if name == "" {
			return User{}, false, nil
		}
		if proxy != nil {
			sender, ok, err := proxy.Authenticate(r)
			if err != nil || !ok || !slices.Contains(names, sender.Name) {
				return User{}, false, err
			}
		}
		u := User{Name: name, UID: r.Header.Get(headerRemoteUID), Groups: slices.Clone(r.Header.Values(headerRemoteGroup))}
		for header, values := range r.Header {
			if key, ok := strings.CutPrefix(header, headerRemoteExtra); ok {
				key = strings.ToLower(key)
				if plain, err := url.PathUnescape(key); err == nil {
					key = plain
				}
				if u.Extra == nil {
					u.Extra = map[string][]string{}
				}
				u.Extra[key] = append(u.Extra[key], values...)
			}
		}
		return u, true, nil
	})
}
