package gateway

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// socketLinger is how long a client may take to close a WebSocket after its unit has. Closing it at once could discard the last messages.
const socketLinger = 30 * time.Second

// upgradeOf returns the first protocol that a request asks for and the target allows, or "".
func (t *Target) upgradeOf(h http.Header) string {
	if !httpguts.HeaderValuesContainsToken(h["Connection"], "Upgrade") {
		return ""
	}
	for protocol := range strings.SplitSeq(strings.Join(h["Upgrade"], ","), ",") {
		protocol = strings.TrimSpace(protocol)
		matches := func(allowed string) bool { return strings.EqualFold(allowed, protocol) }
		if matches("websocket") || slices.ContainsFunc(t.Upgrades, matches) {
			return protocol
		}
	}
	return ""
}

// isInvalidUpgrade reports whether a target must not allow a protocol. An upgrade to h2c would carry requests past the route.
func isInvalidUpgrade(protocol string) bool {
	name, version, hasVersion := strings.Cut(protocol, "/")
	isToken := httpguts.ValidHeaderFieldName
	return strings.EqualFold(name, "h2c") || !isToken(name) || (hasVersion && !isToken(version))
}

// moveSocketHeaders changes the headers of a WebSocket handshake from the spelling of net/http to that of RFC 6455, which some servers and
// clients require. to and from may be the same map.
func moveSocketHeaders(to, from http.Header) {
	for name, values := range from {
		if suffix, ok := strings.CutPrefix(name, "Sec-Websocket-"); ok {
			delete(from, name)
			to["Sec-WebSocket-"+suffix] = values
		}
	}
}

// socketConn is the client's connection of a WebSocket. Other protocols can use a half-closed connection, but here a client that never
// closes its side would only keep the unit awake.
type socketConn struct{ net.Conn }

// CloseWrite is called by the proxy when the unit has closed its side.
func (c socketConn) CloseWrite() error {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return c.Close()
	}
	return errors.Join(half.CloseWrite(), c.SetReadDeadline(time.Now().Add(socketLinger)))
}
