package membership

import (
	"crypto/tls"
	"errors"
	"net"
)

// WasPeer reports whether a closed connection of a TLS server came from DialFunc.Peer.
func WasPeer(conn net.Conn) bool {
	server, ok := conn.(*tls.Conn)
	if !ok {
		return false
	}
	const handshakeRecord, majorVersion = 22, 3 // RFC 8446, section 5.1

	rejected, ok := errors.AsType[tls.RecordHeaderError](server.Handshake()) // it returns the result of the first attempt
	return ok && [3]byte(rejected.RecordHeader[:]) == [3]byte{peerMark, handshakeRecord, majorVersion}
}
