// Package gateway passes HTTP requests on to the ports of units, wherever those run.
//
// An application lists [Define] among its parts, and writes only the route. Package cli then serves the gateway, in a member or as a
// command. [Server] does that without cli: it has the addresses, TLS, the caches of the route, readiness, metrics and an orderly stop.
//
// A [Gateway] is the http.Handler inside a Server, and [New] creates one for an HTTP server of your own. For each request it calls the
// application's [Route], which decides who may, and names a unit or a set.
// The connection goes through the control plane to the unit's agent, so it works behind NAT, wakes a unit that sleeps, and keeps it
// awake. HTTP/1.1, HTTP/2, streaming in both directions and WebSocket work, and so do [Target.Upgrades]. See docs/gateway.md.
//
// A Gateway stores nothing. Run any number of them, in a member's process or over HTTPS, and restart them at will. Its client needs the
// verb create on the subresource keelson-dial, and for sets also get, list and watch on the units, and get on Config.Sets.
//
// It watches up to 256 sets that have had a request in the last minute, and keeps what it last knew while the API is away. It lists any
// other set, or one that it may not watch, once a second while that has requests, and ten times as often while they wait. A request on a
// kept connection needs no request to the API, unless the member or the agent is of release 2ca0ad0b.
//
// A connection belongs to one UID and port, and is never used for another. A request that no unit has received is tried again. Once a
// unit may have received it, only a GET, HEAD, OPTIONS or TRACE is repeated, and only once: if a kept connection or the way to the unit's
// machine broke before the response began.
//
// The package does not authenticate or limit rates. Serve it under a host name that neither the API nor the dashboard has.
//
// # Requests
//
// The route and the unit see the same target. A path and a query pass as they came, including %2F and empty segments, except that
// characters that a path must not contain are percent-encoded. A target in absolute form is reduced to its path and query. The gateway
// rejects any other form, a fragment, and a path with the segment "." or "..", also if that is percent-encoded, next to a backslash or
// before a semicolon.
//
// The unit gets neither the headers that the client names in Connection, nor one such as X_Team if another spelling, such as X-Team, has
// other values. The route must accept such a request both with and without them, and choose the same unit or set. So a client can hide
// a header neither from the route, nor from the unit alone if the route requires it.
//
// # Responses
//
// [Config] has the limits that these refer to, and its Logger gets the details.
//
//   - 400: the target, the method or the host is invalid, or the path or the query after Target.Rewrite, or the route
//     chooses by a header that the unit would not get. Or the body, the header Upgrade or the header Trailer is malformed.
//   - 404: the unit or its port does not exist, or the set, if Config.Sets has its kind.
//   - 408, 413: the body has exceeded a read deadline or an http.MaxBytesReader of the application. The unit may have got its beginning.
//   - 429: the unit or its tenant has too many requests in flight or waiting, or its machine or the control plane too many streams.
//   - 431: the headers exceed the limit that a unit has announced over HTTP/2.
//   - 500: the gateway's user lacks a permission, or the route has returned an invalid target.
//   - 502: the unit does not listen, or the connection broke.
//   - 503: the gateway has too many requests in flight or waiting, or the unit is suspended or not running. After
//     Config.WaitTimeout, the text says what was missing: a ready unit, its machine, the control plane or a quorum.
//   - 504: the deadline of the request's context has passed before the unit's response.
//
// A request for a unit whose data is on a drained, lost or replaced machine gets 503 at once, and the unit starts when its data is back. A
// request does wait while the unit, its agent or the control plane restarts, and while the machine is full. But a gateway that has never
// been able to list a set's units responds with 503 as soon as a listing fails, unless its own member is restarting.
package gateway
