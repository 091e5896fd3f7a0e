// Command traffic measures what the users of a set see during planned changes, and faults of units and of the control plane:
//
//	go -C bench run ./traffic
//	go -C bench run ./traffic -only rollout,freeze -logs
//
// It requires Linux, root, ip and nft, and takes about 15 minutes. Progress and failures go to standard error, and tables to standard
// output. The command fails if a request has failed among healthy units, a POST was delivered twice, or a stream to a unit that kept
// running was cut.
//
// Three members, each with a gateway, and three agents are processes with the default settings. Each agent is behind its own NAT router.
// All are in new network namespaces, so the machine's network does not change. Units use net/http's server, and do nothing to finish
// their requests when they stop.
//
// # Faults of units
//
// Three further gateways join with a token, and run in their own processes. Each gets -rate requests a second, which take a healthy unit
// 20 ms. They are GETs and POSTs, or else gRPC calls, and users give up after 5 s. Each scenario has a new set of three units, which stay
// ready. Its figures are for the time of -outage that follows -grace. The agents note the ID of each POST that a unit gets.
//
//   - unit-hangs: one unit stops responding.
//   - unit-fails-grpc: one unit fails every call with the status Internal.
//   - unit-slow: one unit takes ten times as long.
//   - rollout-fails, rollout-hangs: a new template responds with 500, or not at all. The grace is three times as long, and begins with the
//     first failed request. The rollout counts as stopped if the set's condition Stalled is true at the end.
//
// # Changes, and faults of members
//
// The set has six units. Each member's gateway gets -rate requests a second, whether or not earlier ones have finished. They alternate
// between GET and POST, and take the unit 0.3 s, or 2 s for every seventh. The unit closes its connection after every fifth, so gateways
// keep dialing. Users never repeat a request. Each gateway also carries three upgraded connections, which echo a byte each second, and are
// opened again when cut.
// A delay is the time of a request beyond the unit's work, or that of an echo.
//
// Users leave a member before it stops or freezes, as if a load balancer knew in advance, and return when it is ready. So the figures are
// for those whose own gateway is healthy. They include the recovery. The scenarios run in this order, on one cluster:
//
//   - rest: nothing happens, which shows the delay of the first connections.
//   - rollout: the template changes.
//   - scale-down: the set shrinks to three units, and grows again.
//   - restart: each member in turn stops once CheckStop allows it, and starts again.
//   - freeze: each member in turn gets SIGSTOP, for the time of -outage.
//   - quorum-kill: both followers are killed, and start again after that time.
//   - quorum-freeze: the leader and a follower get SIGSTOP for that time.
//   - drain: an agent with units is drained.
//
// # Idle agents
//
// With -idle, there are no users, and the set has one unit. After two minutes, the command counts the IP packets in each agent's
// namespace, in both directions, and extrapolates to a day.
//
// To measure the release 2ca0ad0b, use this directory as it is in 3444bd18, and remove the line that sets PingInterval.
package main
