// Command costs measures what a job and a write cost a control plane, and compares that with another commit in the same run:
//
//	go -C bench run ./costs -against 81e41234
//	go -C bench run ./costs -against e733163 -jobs 0
//
// It requires Linux, and for -against git and tar. It builds itself a second time with the Keelson of that commit, so it may use only
// API that both have; with -jobs 0, that need not include units. The two builds take turns of 125 operations, each with its own agents
// and clients, which are the callers. The control plane is a process with default settings, and the figures are its own unless they name
// the callers. A figure is the median of the rounds, and a ratio the median of their ratios, whose range shows the noise.
//
//   - jobs: units with a spec of about 400 bytes are created over HTTPS, bound to one of 20 agents, run and reported, 16 at a time.
//     One series has no output, and the other 2 kB for each job. Writes are revisions of the store.
//   - writes: 16 clients create and then update pods in protobuf, and objects of 2 kB of a CRD. The live heap is read after the creates,
//     and divided by the JSON of the objects as the client has built them.
//   - commands: two agents, each in a process of its own, take turns at jobs that run "sh -c 'echo done'", one with RunCommand and one
//     as containers on the process runtime. The figures are those of the agent and all its descendants. The memory is what each of 50
//     jobs that run sleep adds, without the kernel's.
package main
