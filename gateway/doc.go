// Package gateway is a reverse proxy that forwards HTTP requests to the ports of units, wherever they run.
//
// An application lists [Define] among its parts, and writes only the route. Package cli then serves the gateway, in a member or as a
// command. [Server] does that without cli: it handles the listeners, TLS, the route's caches, readiness, metrics and graceful shutdown.
//
// A [Gateway] is the http.Handler inside a Server, and [New] creates one for an HTTP server of your own. For each request it calls the
// application's [Route], which authorizes the request and selects a unit or a set.
// The connection goes through the control plane to the unit's agent, so it works behind NAT, wakes a sleeping unit, and keeps it
// awake. HTTP/1.1, HTTP/2, streaming in both directions and WebSocket work, and so do [Target.Upgrades]. See docs/gateway.md.
//
// A Gateway stores nothing. Run any number of them, in a member's process or over HTTPS, and restart them at will. Its client needs the
// verb create on the subresource keelson-dial, and for sets also get, list and watch on the units, and get on Config.Sets.
//
// It watches up to 256 sets that have had a request in the last minute, and keeps their last known state while the API server is
// unavailable. It lists any other set, or one that it may not watch, once a second while the set has requests, and ten times as often while
// they wait. A request on a reused connection needs no request to the API, unless the member or the agent is of release 2ca0ad0b.
//
// A connection belongs to one UID and port, and is never used for another. A request that no unit has received is retried. Once a
// unit may have received it, only a GET, HEAD, OPTIONS or TRACE is repeated, and only once: if a reused connection or the path to the
// unit's machine broke before the response began.
//
// The package does not authenticate or limit rates. Serve it under a host name that neither the API nor the dashboard has.
//
// # Requests
//
// The route and the unit see the same target. The path and the query are forwarded unchanged, including %2F and empty segments, except that
// characters that a path must not contain are percent-encoded. A target in absolute form is reduced to its path and query. The gateway
// rejects any other form, a fragment, and a path with the segment "." or "..", even if that is percent-encoded, next to a backslash or
// before a semicolon.
//
// The unit gets neither the headers that the client names in Connection, nor a header such as X_Team if another spelling, such as X-Team,
// has other values. The route must accept such a request both with and without them, and choose the same unit or set. A client therefore
// cannot hide a header from the route, or keep a header that the route requires from reaching the unit.
//
// # Responses
//
// The limits that these responses refer to are set in [Config], whose Logger receives the details.
//
//   - 400: the target, the method or the host is invalid, or the path or the query after Target.Rewrite, or the route
//     chooses by a header that the unit would not get. Or the body, the header Upgrade or the header Trailer is malformed.
//   - 404: the unit or its port does not exist, or the set, if Config.Sets has its kind.
//   - 408, 413: the body has stalled for ServerConfig.StallTimeout, or has exceeded a read deadline or an http.MaxBytesReader of the
//     application. The unit may have received a part.
//   - 429: the unit or its tenant has too many requests in flight or waiting, or its machine or the control plane too many streams.
//   - 431: the headers exceed ServerConfig.MaxHeaderBytes, or the limit that a unit has announced over HTTP/2.
//   - 500: the gateway's user lacks a permission, or the route has returned an invalid target.
//   - 502: the unit does not listen, or the connection broke.
//   - 503: the gateway has too many requests in flight or waiting, or the unit is suspended or not running. After
//     Config.WaitTimeout, the text says what was missing: a ready unit, its machine, the control plane or a quorum.
//   - 504: the deadline of the request's context has passed before the unit's response.
//
// A request for a unit whose data is on a drained, lost or replaced machine gets 503 immediately, and the unit starts when its data is
// back. A request does wait while the unit, its agent or the control plane restarts, and while the machine is full. But a gateway that has
// never been able to list a set's units responds with 503 as soon as a listing fails, unless its own member is restarting.
package gateway

// Tested in internal/tests/outages.
