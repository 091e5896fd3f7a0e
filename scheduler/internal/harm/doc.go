// Package harm compares choices of preemption victims. The scheduler and its preemption plugin share it, so that they agree on which is better.
package harm

// Tested in scheduler.
