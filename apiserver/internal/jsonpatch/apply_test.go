package jsonpatch

import (
	"testing"

	"github.com/stretchr/testify/require"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
)

func TestReplace(t *testing.T) {
	const document = `{"a":{"b":1},"l":[1,2]}`
	for operation, want := range map[string]string{
		`{"op":"replace","path":"/a/b","value":2}`:   `{"a":{"b":2},"l":[1,2]}`,
		`{"op":"replace","path":"/a/c","value":2}`:   `{"a":{"b":1,"c":2},"l":[1,2]}`,
		`{"op":"replace","path":"/l/1","value":3}`:   `{"a":{"b":1},"l":[1,3]}`,
		`{"op":"replace","path":"","value":{"x":1}}`: `{"x":1}`,
		`{"op":"replace","path":"/l/2","value":3}`:   "",
		`{"op":"replace","path":"/l/-","value":3}`:   "",
		`{"op":"replace","path":"/l/x","value":3}`:   "",
		`{"op":"replace","path":"/x/y","value":3}`:   "",
	} {
		patch, err := jsonpatch.DecodePatch([]byte("[" + operation + "]"))
		require.NoError(t, err)
		out, err := Apply([]byte(document), patch, 1<<10)
		require.Equal(t, "replace", patch[0].Kind())
		if want == "" {
			require.ErrorContains(t, err, "replace operation does not apply: doc is missing", operation)
			require.ErrorIs(t, err, jsonpatch.ErrMissing)
			require.NotContains(t, err.Error(), "add operation")
			continue
		}
		require.NoError(t, err, operation)
		require.JSONEq(t, want, string(out), operation)
	}
}
