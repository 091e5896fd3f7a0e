package controlplane

import (
	"context"
	"time"
)

// Problem is one thing that is wrong with a cluster. See docs/problems.md for the causes.
type Problem struct {
	// Cause is a name such as CrashLoop. Severity is "failure" for broken infrastructure, "warning" for an object that fails, or "notice"
	// for advice about a healthy cluster.
	Cause, Severity string

	// These name the object, which may no longer exist. Resource is such as jobs.example.com, and empty for a problem of the cluster.
	Resource, Namespace, Name string

	// Message says what is wrong, and Remedy what to do. Agents and tenants have written parts of both.
	Message, Remedy string

	// Ended is zero for a current problem.
	Since, Ended time.Time
}

// Problems returns what is wrong now, failures first, and the failures and warnings that have ended recently, the latest first. Any
// member returns the list of the one that runs the controllers. If it has no quorum or cannot reach that member, that is among the
// problems. It waits until the control plane is ready, and takes a few seconds if a member does not respond.
func (c *ControlPlane) Problems(ctx context.Context) (current, ended []Problem, _ error) {
	now, before, err := coreOf(c).Problems(ctx)
	for _, p := range now {
		current = append(current, Problem(p))
	}
	for _, p := range before {
		ended = append(ended, Problem(p))
	}
	return current, ended, err
}
