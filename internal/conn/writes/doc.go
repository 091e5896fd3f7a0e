// Package writes tells a controller which objects its function has written. The context carries the observer, because a wrapper around the
// client would hide the client's optional interfaces. The methods of client.Typed and client.Transact call it.
package writes
