// Command growth measures whether the CPU cost of an object grows with the number of objects in the cluster:
//
//	go -C bench run ./growth
//
// It requires Linux and takes a few minutes; -quick uses a tenth of the objects. For each kind, it re-executes itself
// to run an in-memory cluster in a separate process, and creates 10,000 objects one at a time through the in-process
// client.
//
// It prints the CPU time per object of that whole process (client, controllers, scheduler and kubelets) for the first
// 1,000 objects and for the last 2,000, and the ratio of the two. The first 200 objects warm up caches and are
// excluded. A measurement ends when every object has reached its desired state: a Deployment has its two pods available
// on nodes, a Job is complete, a Service has its EndpointSlice, and a namespace has its ServiceAccount. Containers use
// the fake runtime of package runtimetest, whose cost is negligible.
//
// The figures include garbage collection, which comes in bursts, so check a profile before drawing conclusions from a
// ratio below two. With -profile DIR, the command writes CPU profiles of both measurements for go tool pprof
// -diff_base.
//
// The tests measure further ratios, some in virtual time, which only a test can use:
//
//	go -C bench test ./growth -run 'Rest|Page|Admission' -v -full
//
// Each figure is the CPU time of the whole process, whose control plane, agents and clients it includes.
package main
