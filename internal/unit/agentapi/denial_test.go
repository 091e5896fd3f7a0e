package agentapi

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadDenial(t *testing.T) {
	for displaced, want := range map[string][]Displacement{
		`{"replaced":true}`: {{Message: "any text", Replaced: true}},
		`{"timeout":5}`:     {{Message: "other text", Timeout: 5}},
	} {
		for _, d := range want {
			require.Equal(t, &d, ReadDenial(d.Message, displaced))
		}
	}
	require.NotErrorAs(t, ReadDenial("the token is used up", ""), new(*Displacement))
}
