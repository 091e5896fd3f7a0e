// Package linger closes upgraded HTTP connections without losing data that the client has not read yet.
//
// A write returns when the kernel has the bytes, which may be megabytes ahead of the client. If the socket is closed then, the next data
// that the client sends, such as a ping, resets the connection and discards them (RFC 9112, section 9.6). So the client closes first. The
// server stops waiting for that when the client has sent nothing for [Patience], or a second after the request's context is canceled.
//
// Use [Accept] for a WebSocket, [Proxy] for a reverse proxy, and [Wrap] for anything else that hijacks a connection. Each keeps the handler
// running until the connection is closed, so that the connection counts against its client's limits.
package linger
