package dashboard

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

func TestHealthOfAnAgent(t *testing.T) {
	for _, tt := range []struct {
		ready, key, value string
		want              health
	}{
		{"false", agentapi.OfflineSinceAnnotation, "2000-01-01T00:00:00Z", health{bad, "Lost", "offline since 2000-01-01T00:00:00Z"}},
		{"true", agentapi.ProblemAnnotation, "its disk is read-only", health{bad, "Unhealthy", "no new units: its disk is read-only"}},
		{"true", agentapi.ClosedAnnotation, `{"web":{"until":"2000-01-01T00:00:30Z"}}`,
			health{warning, "Closed", "namespace web until 2000"}},
		{"true", agentapi.ClosedAnnotation, "[", health{good, "Ready", ""}},
	} {
		var o wireObject
		data := fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q},"annotations":{%q:%q}}}`, agentapi.ReadyLabel, tt.ready, tt.key, tt.value)
		require.NoError(t, json.Unmarshal(data, &o))
		got := o.doubts()
		require.Contains(t, got.Message, tt.want.Message)
		got.Message = tt.want.Message
		require.Equal(t, tt.want, got)
	}
}
