// Package shares divides the memory and the connections of an HTTP server among its clients, so that none can take them all.
//
// A [Budget] has one pool for each resource that a client can make the server hold: watches and other streams, requests in flight,
// responses that it has not read, rejections that it has not read, and connections. [Budget.Serve] sets up a server and its listener. Each
// request then carries a [Claim], which the handler charges to a user once it has authenticated the request. Requests without a Claim,
// which are those from this process, are not limited: the methods of a nil Claim do nothing.
//
// A server whose clients are anonymous, such as the gateway, uses a [PublicListener] instead of a Budget.
//
// # Fairness
//
// An account may have three quarters of a pool. When the pool is full, a new request ends the newest one of the largest account, if that
// account has more than twice as much, and is rejected otherwise. So earlier clients, however many, cannot keep out a client that asks for
// little. Responses wait for their account's turn instead, before they are encoded.
//
// # What is estimated
//
// Costs are estimates. They leave out the objects that a slow response keeps in memory after they were replaced or deleted, because those
// are shared. Such responses are ended when the live heap approaches the memory limit. A response counts as 1 MiB until it is encoded, so
// larger ones that begin together can exceed their pool.
//
// # Concurrency
//
// A Budget and a Listener are safe for concurrent use. A Claim belongs to the goroutine of its request.
package shares
