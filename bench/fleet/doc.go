// Command fleet measures what a fleet of agents costs its control plane:
//
//	go -C bench run ./fleet -agents 150,1500
//	go -C bench run ./fleet -agents 50000 -real 500 -members 3 -hold 10m -objects 0 -profile /tmp/profiles
//
// It requires Linux. Each member of the control plane is a process, on disk with fsync and with the default HTTP server. Only
// MaxConnections is raised. The agents are those of package agent, each with its own certificates, connection and watch.
// They run in load generator processes, which are not measured. Progress goes to standard error, and a table to standard output.
//
// For each size, it starts a new control plane and takes these steps. CPU time and allocations are sums over the members, and
// memory is that of the largest member.
//
//   - simulate: the simulated agents, if there are any, register.
//   - join: the real agents join and become ready. Writes are revisions of the store. An agent of either sort tries up to ten times.
//   - place: each agent gets one unit that keeps running.
//   - rest: nothing but heartbeats happens for the time of -hold. Memory per agent is the growth since the control plane was
//     empty, and includes the agent's unit. Resident memory is read first, and live memory after a garbage collection.
//   - jobs: units that succeed at once are created over HTTPS, bound, run and reported.
//   - restart: the store's leader is killed. A single member starts again, while two of three take over. The agents have reconnected
//     when all have their connection and their watch again. The fleet then runs for one and a half timeouts more.
//
// The figures for a job exclude what the fleet would have cost at rest in that time. The others include it. The command fails if an
// agent was declared lost or a unit was moved or restarted at any time after the place step.
//
// Units have the default policy. Exclusive ones would stop on each agent that takes more than 90% of the timeout to reconnect.
//
// A last measurement stores custom resources of 2 kB in a control plane without agents. Command growth measures Services and namespaces.
//
// # Sets
//
// With -sets 1000, 50 real agents join a new control plane. Further joins and changes of labels are measured without sets, and with 1,000
// sets of two units. Another control plane gets sets of 200 and 2,000 units. In each, 200 units are made busy, canceled and deleted, at 50
// a second. The last two figures include the unit's replacement.
//
// # Busy agents
//
// With -traffic 3s, each member has a gateway, and each agent's unit is a Stay unit that gets a request through every member at that
// interval. Above 4 s, the gateways dial for each request. These steps follow the rest, each for the time of -hold:
//
//   - warm-up: the requests begin, and the tunnels open. -ramp makes it longer, for a machine that the handshakes would overload.
//   - traffic: the requests continue.
//   - no quorum: two of three members are frozen. Only the third gets requests, and is measured.
//   - recovery: the two continue, and the third still gets the requests.
//
// # Simulated agents
//
// A real agent takes more memory and CPU in its load generator than in the control plane, so only -real of a fleet are real. The others
// also have their own certificate and TLS connection, and send the same heartbeats, watches and reports of units.
// They get their certificates without a join, retry their watch together with their heartbeat, send no HTTP/2 pings, and close their
// connection when they leave a member.
//
// # Shared sockets
//
// If the fleet needs more connections than a process may open, or with -shared, each load generator carries its
// agents' TLS connections over one socket to each member, and the table says so. The control plane then makes fewer system calls
// than with TCP, and its writes never wait for a single slow agent.
//
// # Profiles
//
// With -profile DIR, each member writes SIZE-STEP-MEMBER.cpu and .heap for go tool pprof, and so does one load generator.
// Profiling adds to the CPU time.
package main
