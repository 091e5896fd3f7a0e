package agentapi

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestReadDenial(t *testing.T) {
	for displaced, want := range map[string][]Displacement{
		`{"replaced":true}`: {{Message: "any text", Replaced: true}},
		`{"timeout":5}`:     {{Message: ReplacedDenial, Timeout: 5}},
		"": { // as release 2ca0ad0b words them
			{Message: "another agent has joined under the name a: to replace it", Replaced: true},
			{Message: "belongs to a live agent with a newer copy of this data directory: stop that one and wait 1s", Timeout: time.Second},
		},
	} {
		for _, d := range want {
			require.Equal(t, &d, ReadDenial(d.Message, displaced))
		}
	}
	require.NotErrorAs(t, ReadDenial("the token is used up", ""), new(*Displacement))
}
