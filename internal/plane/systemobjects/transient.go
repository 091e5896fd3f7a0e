package systemobjects

import "context"

// Needs specifies which default objects a cluster that lasts for one run of a test must have.
type Needs struct {
	Roles         bool // of RBAC
	Registrations bool // FlowSchemas, priority levels, and the APIServices of its own groups
}

type transientKey struct{}

// Transient returns a context for Run that saves work in a cluster that lasts for one run of a test. The objects are created, but not
// checked again.
func Transient(ctx context.Context, needs Needs) context.Context {
	return context.WithValue(ctx, transientKey{}, &needs)
}

// TransientNeeds returns the Needs that were passed to Transient, or nil for an ordinary cluster.
func TransientNeeds(ctx context.Context) *Needs {
	needs, _ := ctx.Value(transientKey{}).(*Needs)
	return needs
}

// needed returns the tasks that the cluster of ctx needs.
func needed(ctx context.Context, tasks []*task) []*task {
	cluster := TransientNeeds(ctx)
	if cluster == nil {
		return tasks
	}
	var out []*task
	for _, t := range tasks {
		t.resync = 0
		if cluster.Roles || t.name != rolesTask {
			out = append(out, t)
		}
	}
	return out
}
