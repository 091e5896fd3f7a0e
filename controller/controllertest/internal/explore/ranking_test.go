package explore

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMergedRanksAndFolds(t *testing.T) {
	finding := func(title, fault string, problems ...problem) *Finding {
		f := &Finding{Check: problems[0].check, Text: title + "\n", damage: problems[0].damage(), shown: problems, problems: problems}
		if fault != "" {
			f.Faults = []string{fault}
		}
		return f
	}
	missing, count := problem{checkState, "Secret a", "", "is missing"}, problem{checkState, "Site a", "status.secrets", "differs"}
	var titles []string
	got := merged([]*Finding{
		finding("no-op", "", found(checkNoOp, "Site a", "")),
		finding("consequence", "restart", count),
		finding("other status", "lag", problem{checkState, "Site a", "status.url", "differs"}),
		finding("missing", "error", missing, count),
		finding("deleted", "lag", found(checkDeleted, "Secret b", "")),
	})
	for _, f := range got {
		titles = append(titles, f.Text)
	}
	require.Equal(t, []string{"deleted\n", "missing\n", "other status\n", "no-op\n"}, titles)
	require.Len(t, got[1].Related, 1)
	require.Equal(t, "consequence\n", got[1].Related[0].Text)
}

// TestSpinningCannotBeAccepted needs no run, because it takes minutes to tell that one spins.
func TestSpinningCannotBeAccepted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "accepted.txt")
	s := &search{accepted: &accepted{path: path, updating: true, entries: map[string]bool{}}, spinning: true}
	s.Findings = []*Finding{{standing: excused, shown: []problem{{check: checkWrites}}, entries: []string{"writes after error"}}}
	s.conclude()
	require.ErrorContains(t, s.err, "cannot be accepted")
	require.NoFileExists(t, path)
}

func TestChangeAndRemovalOfAFieldHaveOneTrigger(t *testing.T) {
	trigger := func(id, topic string) string {
		run := &Run{trial: trial{plan: plan{experiment: "edit " + id}}}
		return evidence{run: run, problems: []problem{{check: checkHistory}}, topic: topic}.trigger()
	}
	require.Equal(t, trigger("spec.a#1", topicChange), trigger("spec.a#2", topicRemoval))
	require.NotEqual(t, trigger("spec.a#1", topicChange), trigger("spec.b#1", topicChange))
}

func TestResultsShowAListOnce(t *testing.T) {
	require.Equal(t, []string{"Site a: x (and other fields of status.nodes)", "Site a: z"}, results([]problem{
		{checkState, "Site a", "status.nodes[].name", "x"}, {checkState, "Site a", "status.nodes[].ready", "y"},
		{checkState, "Site a", "status.url", "z"},
	}))
}
