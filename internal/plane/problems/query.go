package problems

import "github.com/keelson-dev/keelson/internal/plane/adminapi"

// maxListed is how many current problems of one cause, resource and namespace a list has by default.
const maxListed = 100

// Query selects problems. Members of different releases exchange it.
//
// An Object without a name selects all problems of its resource, in its namespace if it has one, and omits nothing.
type Query struct {
	Object  adminapi.ProblemObject `json:"object,omitzero"`   // only its problems, whatever Kind is; zero means all
	Refresh bool                   `json:"refresh,omitempty"` // judge now, and omit nothing

	// Whole omits nothing. Namespace leaves out the problems of objects outside it. A member of release 896201d6 ignores both.
	Whole     bool   `json:"whole,omitempty"`
	Namespace string `json:"namespace,omitempty"`
}

// Select returns a new list from sorted problems.
func (q Query) Select(current, ended []adminapi.Problem) adminapi.ProblemList {
	type group struct{ cause, resource, namespace string }
	list, listed := adminapi.ProblemList{Current: []adminapi.Problem{}, Ended: []adminapi.Problem{}}, map[group]int{}
	omitsNothing := q.Whole || q.Refresh || q.Object != cluster
	for _, p := range current {
		if !q.matches(p.Object) {
			continue
		}
		g := group{cause: p.Cause, resource: p.Object.Resource, namespace: p.Object.Namespace}
		if listed[g]++; listed[g] <= maxListed || omitsNothing {
			list.Current = append(list.Current, p)
		} else {
			list.Omitted.Add(p.Severity)
		}
	}
	for _, p := range ended {
		if q.matches(p.Object) {
			list.Ended = append(list.Ended, p)
		}
	}
	return list
}

func (q Query) matches(o adminapi.ProblemObject) bool {
	if q.Namespace != "" && o != cluster && o.Namespace != q.Namespace {
		return false
	}
	o.Kind = q.Object.Kind
	if q.Object.Name == "" {
		o.Name = ""
		if q.Object.Namespace == "" {
			o.Namespace = ""
		}
	}
	return q.Object == cluster || o == q.Object
}
