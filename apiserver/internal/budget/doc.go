// Package budget bounds the memory that the requests in flight on one API server take together.
//
// A request opens a [Hold], adds to it before each step that allocates, and closes it once the response is sent. Half of a [Budget] is for
// bodies and half for processing them. A request that has its body never waits for more of the first half, so slow uploads do not hold up
// processing, and the two cannot deadlock.
//
// One request at a time may overdraw the second half. That lets an object through that costs more than a small machine's budget, and
// ensures progress when all holders wait for more. So the bound is the budget plus the largest request.
//
// Requests wait in rounds, one for each user, and privileged users go first. A user gets at most a quarter of either half. The last
// quarter is reserved for small requests, such as heartbeats, and for privileged users. Privileged users are system:masters, the
// scheduler, the controller manager and the ServiceAccounts of kube-system. Clients in the process are not charged,
// except for a handler that works for a [Caller].
package budget

// Tested in apiserver.
