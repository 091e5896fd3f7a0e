package dashboard

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHealthOfArrays(t *testing.T) {
	const rejected = `{"type": "ReplicaFailure", "status": "True", "reason": "FailedWrite"},`
	for _, c := range []struct {
		reason, failed, more string
		want                 health
	}{
		{"Running", "0", "", health{Tone: neutral, State: "Running"}},
		{"Running", "1", "", health{Tone: warning, State: "Running"}},
		{"Running", "0", rejected, health{Tone: bad, State: "FailedWrite"}},
		{"Canceled", "0", "", health{Tone: neutral, State: "Canceled"}},
		{"IndexesFailed", "1", "", health{Tone: bad, State: "IndexesFailed"}},
		{"Complete", "0", "", health{Tone: good, State: "Complete"}},
	} {
		status := `{"array": {"failed": ` + c.failed + `}, "conditions": [` + c.more + `{"type": "Progressing", "reason": "` + c.reason + `"}]}`
		var o wireObject
		require.NoError(t, json.Unmarshal([]byte(`{"status": `+status+`}`), &o))
		require.True(t, o.isArray())
		require.Equal(t, c.want, o.Status.arrayHealth())
	}
}
