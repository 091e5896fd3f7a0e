package container_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// testTokens rotates the key while a container outlives its agent.
func testTokens(t *testing.T, s *site) {
	spec := outliving(s.script(`file=$KEELSON_TOKEN_DIR/files; first=$(cat $file); echo "has $first"
		while [ "$(cat $file)" = "$first" ]; do sleep 0.05; done; echo "now $(cat $file), not $first"`))
	spec.Needs.Tokens = []string{"files"}
	if os.Geteuid() == 0 {
		testenv.NeedMountNamespace(t)
		spec.Container.User = "1234"
	}
	s.start("")
	s.submit("j", spec)
	s.awaitLog("j", "has ***\n")
	s.kill()
	require.NoError(t, s.plane.RotateAccountKey(t.Context(), 0))
	s.start("")
	require.Equal(t, "has ***\nnow ***, not ***\n", s.awaitLog("j", "not ***\n"))
}
