package adminapi

import (
	"strings"
	"time"
)

// The component names that begin the lines of Status.Problems for which the command line has advice. A colon follows each.
const (
	BackupProblem    = "scheduled backup"
	RetentionProblem = "retention of backups"
	RestoreProblem   = "next restore"
	MisdialProblem   = "second cluster"
)

// ObjectUnhealthy is the cause of a problem that an object's conditions report.
const ObjectUnhealthy = "ObjectUnhealthy"

// DependentUnhealthy is the cause of an inherited problem that only counts those of dependents.
const DependentUnhealthy = "DependentUnhealthy"

// ProblemBegan is the reason of the event that records the beginning of a problem.
const ProblemBegan = "ProblemBegan"

// ProblemList lists the problems of a cluster that the caller may see. A caller sees the problems of the objects that it may
// get, and the others if it may get StatusPath. The list may be ten seconds old. With the parameter refresh, which requires that
// permission, it omits nothing, and is current unless that takes more than a few seconds. A member without a quorum may have missed
// revocations, so it reports only that.
type ProblemList struct {
	Current []Problem `json:"current"` // failures first, then warnings, then notices
	Ended   []Problem `json:"ended"`   // recent failures and warnings, the latest first

	Hidden  ProblemCount `json:"hidden,omitzero"`  // current problems that the caller may not see
	Omitted ProblemCount `json:"omitted,omitzero"` // current problems beyond the limit for each cause, resource and namespace

	// With the parameter inherited, Inherited has the current problems that objects have through any chain of dependents, a few for each,
	// and Incomplete is why problems may be missing, if any may. Inherited ones do not count. Nil means unknown, as in earlier releases.
	Inherited  []Problem `json:"inherited,omitzero"`
	Incomplete string    `json:"incomplete,omitempty"`
}

// Healthy reports whether there is neither a failure nor a warning, visible or not.
func (l *ProblemList) Healthy() bool { return l.Count() == ProblemCount{} }

// Count counts the current problems, including the hidden and the omitted ones.
func (l *ProblemList) Count() ProblemCount {
	count := ProblemCount{Failures: l.Hidden.Failures + l.Omitted.Failures, Warnings: l.Hidden.Warnings + l.Omitted.Warnings}
	for _, p := range l.Current {
		count.Add(p.Severity)
	}
	return count
}

// ProblemCount counts problems by severity. Notices do not count.
type ProblemCount struct {
	Failures int `json:"failures,omitempty"`
	Warnings int `json:"warnings,omitempty"`
}

// Add counts one problem.
func (c *ProblemCount) Add(severity Severity) {
	switch severity {
	case Failure:
		c.Failures++
	case Warning:
		c.Warnings++
	case Notice:
	}
}

// Problem is one thing that is wrong. Its Message can contain text from agents and tenants, so escape it before you show it.
type Problem struct {
	Cause    string        `json:"cause"` // one of the names in docs/problems.md, such as MachineNotReady
	Severity Severity      `json:"severity"`
	Object   ProblemObject `json:"object,omitzero"` // zero if the problem concerns the cluster
	Message  string        `json:"message"`         // it does not repeat Object
	Remedy   string        `json:"remedy"`
	Since    time.Time     `json:"since"`
	Ended    time.Time     `json:"ended,omitzero"`

	// Dependent is the object from which Object has inherited the problem, and which Message names. It is zero for DependentUnhealthy.
	Dependent ProblemObject `json:"dependent,omitzero"`

	// A summary lists the Entry of each problem after a Heading that they share, such as "hosts that are not ready". Both may be empty.
	Heading string `json:"heading,omitempty"`
	Entry   string `json:"entry,omitempty"`
}

// Severity is how serious a Problem is.
type Severity string

// The severities.
const (
	Failure Severity = "failure" // the infrastructure is broken
	Warning Severity = "warning" // an object fails, or something is about to
	Notice  Severity = "notice"  // advice about a healthy cluster, such as one without backups
)

// ProblemObject refers to the object that has a Problem. It may no longer exist.
type ProblemObject struct {
	Resource  string `json:"resource"` // as kind.Kind.String returns it, such as pods or jobs.example.com
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// String returns a text such as "Job default/build", or "" for the zero value.
func (o ProblemObject) String() string {
	if o.Namespace != "" {
		return o.Kind + " " + o.Namespace + "/" + o.Name
	}
	return strings.TrimSpace(o.Kind + " " + o.Name)
}
