// Package elapsed measures the time since a timestamp in an object, in a way that survives clock jumps and clock skew.
//
//	now := elapsed.Now(ctx)
//	left := now.Left(job.Status.StartTime.Time, deadline)
//
// A timestamp is compared with the wall clock once, when a reconcile first asks about it. A timestamp in the future counts as "just now". From then
// on its age grows with the monotonic clock. So a wait that starts at a future timestamp lasts no longer than it is meant to, and setting the clock
// neither shortens nor extends a wait that has begun.
//
// Each key of a controller has its own [History], which keeps the timestamps that the last reconcile asked about. It is in memory only: a new process
// cannot tell a forward jump from downtime, and counts both as elapsed time.
package elapsed
