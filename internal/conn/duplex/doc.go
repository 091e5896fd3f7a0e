// Package duplex turns an HTTP/1.1 request into a two-way byte stream, and defines the frames that exec and dial send over one.
//
// A stream has no half-close, and its end does not distinguish success from failure: the protocol on top of it must mark both.
package duplex
