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

	// Resource, Namespace and Name identify the object, which may no longer exist. Resource has the form jobs.example.com, and is empty for
	// a problem of the cluster.
	Resource, Namespace, Name string

	// Message describes the problem, and Remedy what to do. Both can contain text from agents and tenants. Remedy names Go fields
	// and methods, or flags and commands if package cli runs the control plane.
	Message, Remedy string

	// Ended is zero for a current problem.
	Since, Ended time.Time
}

// Problems returns the current problems, failures first, and the failures and warnings that have ended recently, the latest first. Every
// member returns the list of the member that runs the controllers. If it has no quorum or cannot reach that member, that is reported as a
// problem. Problems waits until the control plane is ready, and takes a few seconds if a member does not respond.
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
