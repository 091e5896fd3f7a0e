// Package deadpeer closes the TCP connections of clients that have vanished, as when a laptop is closed.
//
// TCP keep-alives do that only for a connection without unacknowledged data. Exec and dials send a frame every few seconds, which Linux
// retransmits for a quarter of an hour, and their unit stays awake meanwhile. They use HTTP/1, which has no pings. TCP_USER_TIMEOUT would
// also close the connection of a live client that does not read, such as a pager, so this package polls the socket's state instead.
//
// It does nothing on systems other than Linux. Behind a proxy, the peer is that proxy.
package deadpeer
