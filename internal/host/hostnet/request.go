package hostnet

import (
	"net"
	"net/http"
)

// FromSocket reports whether a request has arrived on a socket, and not from a call or a listener in memory.
func FromSocket(r *http.Request) bool {
	switch r.Context().Value(http.LocalAddrContextKey).(type) {
	case *net.TCPAddr, *net.UDPAddr, *net.UnixAddr:
		return true
	}
	return false
}
