// Command costs measures what the main operations cost, and compares that with another commit in the same run:
//
//	go -C bench run ./costs -against 3444bd18
//	go -C bench run ./costs -rows wake-ups -rounds 1 -profile /tmp/profiles
//
// It requires Linux, git and tar. It builds itself a second time with the Keelson of that commit, so it may use only API that both have,
// and leaves out the rows that the commit lacks. The two builds take short turns, each with its own control plane, agents and clients.
// A figure is the median of the rounds, and a ratio the median of their ratios, whose range shows the noise. Writes are revisions of the
// store.
//
// In these rows, one process has the control plane, the agents and the callers, and the figures include them all:
//
//   - claims: the burst of command claims. The CPU time includes two more seconds, in which the agents follow the claims.
//   - wake-ups: those of command gateway. The CPU time is that of the burst, and lasts until the units are asleep again.
//   - spread: a set grows to 5,000 replicas on five agents, without and with Needs.Spread. The figures are for a replica among the first
//     and the last 500, from its creation until it is ready.
//   - tunnel: the requests of command gateway to one unit, and to a set.
//   - sets: 100 requests a second, each on a new connection, go to 200 sets in turn, and then to 5,000. Each set has one unit that is
//     awake. The CPU time includes what the cluster takes at rest.
//
// In the others, the control plane is a process with default settings, and the figures are its own unless they name another part:
//
//   - ci: a server and a runner of that commit's examples/ci get 125 jobs at a time, and run four of them at once. Each runs "echo done".
//     The machine's CPU time includes the kernel's threads, and so needs an otherwise idle machine. The profile is the server's.
//   - jobs: units with a spec of about 400 bytes are created over HTTPS, bound to one of 20 agents, run and reported, 16 at a time.
//     One series has no output, and the other 2 kB for each job. Writes are revisions of the store.
//   - writes: 16 clients create and then update pods in protobuf, and objects of 2 kB of a CRD. The live heap is read after the creates,
//     and divided by the JSON of the objects as the client has built them.
//   - commands: two agents, each in a process of its own, take turns at jobs that run "sh -c 'echo done'", one with RunCommand and one
//     as containers on the process runtime. The figures are those of the agent and all its descendants. The memory is what each of 50
//     jobs that run sleep adds, without the kernel's.
package main
