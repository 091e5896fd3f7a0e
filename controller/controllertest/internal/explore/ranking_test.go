package explore

import (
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
	require.Equal(t, []string{"consequence"}, got[1].Related)
}

func TestResultsShowAListOnce(t *testing.T) {
	require.Equal(t, []string{"Site a: x (and other fields of status.nodes)", "Site a: z"}, results([]problem{
		{checkState, "Site a", "status.nodes[].name", "x"}, {checkState, "Site a", "status.nodes[].ready", "y"},
		{checkState, "Site a", "status.url", "z"},
	}))
}
