package dashboard

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/adminapi"
)

// setProblems holds the problems of sets by the UID of their owners. The list names only the set, but its owner, such as an application,
// is what a user looks at, and its conditions do not show failing requests.
type setProblems map[types.UID][]adminapi.Problem

// readSetProblems reads those of a namespace, or of all. It lists only the kinds of sets that have any, as far as the viewer may.
func (v *viewer) readSetProblems(ctx context.Context, namespace string) {
	causes := []string{adminapi.SetUnavailable, adminapi.SetNotReady, adminapi.RequestsFailing, adminapi.UnitAvoided}
	sets := v.resources.filter(func(r *resource) bool {
		return slices.ContainsFunc(v.problems.Current, func(p adminapi.Problem) bool {
			return slices.Contains(causes, p.Cause) && p.Object.Resource == r.Name()
		})
	})

	v.setProblems = nil // so that the sets have only their own
	byOwner := setProblems{}
	for _, l := range v.listAll(ctx, sets, namespace) {
		if l.err != nil {
			continue
		}
		for _, set := range l.table.rows {
			for _, p := range set.problems {
				p.Message = p.Object.Kind + " " + p.Object.Name + ": " + p.Message
				for _, owner := range set.owners {
					byOwner[owner] = append(byOwner[owner], p)
				}
			}
		}
	}
	v.setProblems = byOwner
}

// markOwners gives the rows of a result of problems.mark the problems of their sets.
func (s setProblems) markOwners(t *table) *table {
	for at, old := range t.rows {
		if len(s[old.uid]) == 0 {
			continue
		}
		changed := *old
		changed.problems = slices.Concat(old.problems, s[old.uid])
		for _, p := range s[old.uid] {
			changed.health = changed.health.worse(healthOf(p))
		}
		t.rows[at] = &changed
	}
	return t
}
