package controllertest

import (
	"context"
	"fmt"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/seeded"
)

// Seeded returns an admission plugin that derives the UIDs and generated names of new objects from a seed, so that they are
// the same in every run of a test. Pass it to [Admission] or add it to keelson.Config.Admission. It counts creations in
// memory, so a cluster that restarts on its stored data needs another seed.
func Seeded(seed uint64) admission.Plugin {
	var mu sync.Mutex
	counts := map[string]int{}
	return admission.Plugin{Name: "Seeded", Mutate: func(_ context.Context, r *admission.Request) error {
		createsObject := r.Verb == client.Create && r.Subresource == ""
		if !createsObject || r.DryRun || r.Second {
			return nil
		}
		subject := fmt.Sprint(r.Kind.GroupResource(), " ", r.Namespace, "/", r.Object.GetName(), " ", r.Object.GetGenerateName())
		mu.Lock()
		counts[subject]++
		n := counts[subject]
		mu.Unlock()
		if r.Memory == nil {
			r.Memory = map[any]any{}
		}
		r.Memory[seeded.Identity{}] = seeded.NewIdentity(seed, fmt.Sprint(subject, " ", n))
		return nil
	}}
}
