package systemobjects

import "context"

// transient describes a cluster that lasts for one run of a test.
type transient struct{ roles bool }

type transientKey struct{}

// Transient returns a context for Run that saves work in a cluster that lasts for one run of a test. The objects are created, but not
// checked again, and the default RBAC roles are created only if roles is true.
func Transient(ctx context.Context, roles bool) context.Context {
	return context.WithValue(ctx, transientKey{}, transient{roles})
}

// needed returns the tasks as far as the cluster of ctx needs them.
func needed(ctx context.Context, tasks []*task) []*task {
	cluster, ok := ctx.Value(transientKey{}).(transient)
	if !ok {
		return tasks
	}
	var out []*task
	for _, t := range tasks {
		t.resync = 0
		if cluster.roles || t.name != rolesTask {
			out = append(out, t)
		}
	}
	return out
}
