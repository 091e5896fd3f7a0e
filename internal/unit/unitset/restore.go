package unitset

import (
	"context"
	"maps"
	"slices"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/workload/indexes"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// OrdersTemplate reports whether a restored set has been told to give the data of a writer to the template with a hash. That is so if it
// got the template, or was told to continue with it, after the writer was created. A restart is no such order.
func OrdersTemplate(obj kind.Instance, hash string, writer *agentapi.DataWriter) (bool, error) {
	set, err := decode(obj)
	if err != nil || hash == writer.Template {
		return err == nil, err
	}
	s := recordRevision(set)
	at := slices.IndexFunc(s.History, func(r revision) bool { return r.Hash == hash })
	if at < 0 {
		return false, nil
	}
	if hash == latestOf(&s).Hash {
		leavesStable := stableOf(&s).Hash == writer.Template // whose units can also be created during the rollout
		if leavesStable || agentapi.TimeOf(obj, agentapi.ContinuedAnnotation).After(writer.Created) {
			return true, nil
		}
	}

	for ; at > 0 && sameButForRestart(s.History[at-1].Template, s.History[at].Template); at-- {
		if s.History[at-1].Hash == writer.Template {
			return true, nil
		}
	}
	origin := s.History[at]
	unrecorded := origin.Number > set.Status.Revision // the template has only just been applied
	return unrecorded || (origin.StartedAt != nil && origin.StartedAt.After(writer.Created)), nil
}

// RestartedAtAnnotation changes a template as "kubectl rollout restart" does.
const RestartedAtAnnotation = "kubectl.kubernetes.io/restartedAt"

func sameButForRestart(a, b template) bool {
	for _, t := range []*template{&a, &b} {
		annotations := map[string]string{}
		maps.Copy(annotations, t.Metadata.Annotations)
		annotations[RestartedAtAnnotation] = ""
		t.Metadata.Annotations = annotations
	}
	return sameTemplate(&a, &b)
}

// RecordResult adds the index of a unit that a restore has lost to the record of its array, unless that has the index. It fails if the
// array has changed meanwhile.
func RecordResult(ctx context.Context, c client.Client, sets *kind.Kind, obj kind.Instance, unitName string, succeeded bool) error {
	index := rollout.Ordinal(obj.GetName(), unitName)
	if !isArray(obj) || index < 0 || index >= int(*completionsOf(obj)) {
		return nil
	}
	obj = sets.Copy(obj)
	field, completions := fieldOf[*agent.ArrayStatus](obj, "Status", "Array"), int(*completionsOf(obj))
	if *field == nil {
		*field = &agent.ArrayStatus{}
	}
	s := *field
	r := record{succeeded: indexes.Parse(s.SucceededIndexes, completions), failed: indexes.Parse(s.FailedIndexes, completions)}
	switch {
	case r.has(index):
		return nil
	case succeeded:
		s.Succeeded, s.SucceededIndexes = s.Succeeded+1, r.succeeded.Union(indexes.Of(index)).String()
	default:
		s.Failed, s.FailedIndexes = s.Failed+1, r.failed.Union(indexes.Of(index)).String()
	}
	_, err := client.For(c, kind.Untyped(sets)).UpdateStatus(ctx, obj)
	return err
}
