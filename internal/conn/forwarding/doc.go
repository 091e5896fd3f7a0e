// Package forwarding makes a reverse proxy and its backend see the same request.
//
// A proxy calls [Check] before it routes or authorizes, and uses the request that Check returns. If it then lets other code change the
// URL, it calls [CheckRewritten]. It describes the client with [SetXForwarded].
//
// Nothing is cleaned: empty segments, percent-encodings and the query pass as the client has sent them, and a target that servers would
// resolve to another path is rejected. An ordinary request needs no allocation.
package forwarding
