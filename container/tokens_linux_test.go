package container_test

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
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

// testHandlerCall has a container call a kind.Handler with nothing but its token directory.
func testHandlerCall(t *testing.T, s *site) {
	if s.image != "" { // the image has no curl
		spec := s.script(`cd "$KEELSON_TOKEN_DIR" && grep -q CERTIFICATE _ca.crt && test -s _address && echo "$(cat _path)"`)
		spec.Needs.Tokens = []string{"results"}
		s.start("")
		s.submit("j", spec)
		s.awaitLog("j", "/namespaces/default/jobs/j\n")
		return
	}
	testenv.Need(t, "curl", "curl", "--version")
	spec := s.script(`dir=$KEELSON_TOKEN_DIR
		echo "Authorization: Bearer $(cat "$dir/results")" | curl -fsS --noproxy '*' -H @- --cacert "$dir/_ca.crt" \
			--connect-to "::$(cat "$dir/_address")" "https://kubernetes.default.svc$(cat "$dir/_path")/caller"`)
	spec.Needs.Tokens = []string{"results"}
	if os.Geteuid() == 0 {
		testenv.NeedMountNamespace(t)
		spec.Container.User = "1234"
	}
	s.start("")
	s.submit("j", spec)
	s.awaitLog("j", "the caller is j\n")
}

// withCaller adds a subresource that responds with the name of the calling unit.
func withCaller(k *kind.Kind) *kind.Kind {
	get := func(_ context.Context, call kind.Call) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader("the caller is " + call.Unit.GetName() + "\n")), nil
	}
	return k.With(kind.Strategy{Handlers: map[string]kind.Handler{"caller": {Audience: "results", Get: get}}})
}
