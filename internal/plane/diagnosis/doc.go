// Package diagnosis lets any member say what is wrong with the cluster. Package problems judges; this one gathers the facts, and finds the
// list.
//
// The list is kept by the member that runs the controllers, whose [Service] creates a problems.Keeper for each leadership term and collects
// the reports of the other members. They ask it for the list. A member that cannot reach it, or has no quorum, judges what it can see by
// itself, in a survey that its requests share. Each member also remembers its own outages, since nothing can be stored during one.
//
// The package checks no permissions.
package diagnosis

// Tested in internal/tests/outages.
