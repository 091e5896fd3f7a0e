package agents

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/scheduler"
)

type taggedSpec struct {
	Team string `json:"team" printColumn:"Team"`
}

// taggedKinds returns the kinds of agents, units and sets as they are served. The last has only the given columns, and no tags.
func taggedKinds(t *testing.T, ofSets ...kind.Column) []*kind.Kind {
	hosts := kind.Must(crd.Tagged(kind.Must(kind.Define[taggedSpec, struct{}]("example.com/v1", "Host")).ClusterScoped()))
	jobs := kind.Must(crd.Tagged(kind.Must(kind.Define[taggedSpec, agent.UnitStatus]("example.com/v1", "Job"))))
	sets := kind.Must(agent.DefineSet[taggedSpec](jobs.Kind(), "JobSet")).With(kind.Strategy{Columns: ofSets})
	units := agent.Units[*kind.Object[taggedSpec, agent.UnitStatus]]{Kind: jobs, Sets: sets.Kind()}
	configs := []Config{{Kind: hosts.Kind(), Runs: []agent.AnyUnits{units}}}
	_, kinds, err := New(configs, []*kind.Kind{hosts.Kind(), jobs.Kind(), sets.Kind()}, scheduler.Workload{})
	require.NoError(t, err)
	return kinds
}

func TestTaggedColumnsAddToTheBuiltInOnes(t *testing.T) {
	headings := func(k *kind.Kind) (names []string) {
		for _, c := range k.Columns {
			names = append(names, c.Name)
		}
		return names
	}
	kinds := taggedKinds(t, kind.Column{Name: "Own"})
	require.Subset(t, headings(kinds[0]), []string{"Ready", "Team", "Age"})
	require.Equal(t, []string{"Phase", "Ready", "Host", "Starts", "Reason", "Team", "Age"}, headings(kinds[1]))
	require.Equal(t, []string{"Own"}, headings(kinds[2]))
	require.Subset(t, headings(taggedKinds(t, kind.Column{Name: "Own", Additional: true})[2]), []string{"Rollout", "Own"})

	job := kinds[1].New()
	kinds[1].Prepare(job, nil)
	require.Equal(t, "Queued", kinds[1].Columns[4].Cell(job, time.Now()))
}

func TestATemplateNeedsTheRequiredFieldsOfItsUnits(t *testing.T) {
	sets := taggedKinds(t)[2]
	for _, sent := range []string{`{}`, `{"spec":{}}`, `{"spec":{"template":{}}}`, `{"spec":{"template":{"spec":{}}}}`} {
		require.EqualError(t, sets.Lacking([]byte(sent), "").ToAggregate(), "spec.template.spec.team: Required value", sent)
		require.Empty(t, sets.Lacking([]byte(sent), "status"))
	}
	stored, err := sets.EncodeJSON(sets.New())
	require.NoError(t, err)
	require.Empty(t, sets.Lacking(stored, ""))
}
