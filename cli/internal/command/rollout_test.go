package command

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHistoryShowsResultsAndFailures(t *testing.T) {
	set := &anySet{}
	require.NoError(t, json.Unmarshal([]byte(`{"status": {"revision": 3, "stableRevision": 3, "history": [
		{"number": 1, "hash": "aa"},
		{"number": 2, "hash": "bb", "cause": "try\nthis", "startedAt": "2026-03-02T23:00:00+01:00", "result": "Stalled",
			"message": "0 of 1 units", "lastFailure": "web-1 failed on a:\n\tbroken", "lastFailureAt": "2026-03-02T22:09:00Z"},
		{"number": 3, "hash": "cc", "startedAt": "2026-03-02T22:15:00Z", "result": "Complete"}]}}`), set))
	var out strings.Builder
	printHistory(&out, set)
	require.Equal(t, `REVISION|HASH|STARTED|RESULT|STATE|CHANGE-CAUSE
1|aa|<unknown>|<unknown>|-|<none>
2|bb|2026-03-02T22:00:00Z|Stalled|-|try this
3|cc|2026-03-02T22:15:00Z|Complete|current,stable|<none>

Revision 2 was stalled at: 0 of 1 units
Revision 2 last failed at 2026-03-02T22:09:00Z: web-1 failed on a: broken
`, strings.ReplaceAll(out.String(), "\t", "|"))
}
