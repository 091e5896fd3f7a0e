package clustercli

import (
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

func TestVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		for _, root := range []*cobra.Command{New(App{}).Root, NewNode(&keelson.JoinConfig{})} {
			var out strings.Builder
			root.SetOut(&out)
			require.Zero(t, cmdline.Execute(t.Context(), root, []string{arg}))
			require.Contains(t, out.String(), runtime.GOOS+"/"+runtime.GOARCH)
		}
	}
}

func TestVersionIsNoSettingOfANode(t *testing.T) {
	t.Setenv("KEELSON_VERSION", "v1.2.3")
	t.Setenv("KEELSON_VERSIONS", "v1.2.3")
	root := NewNode(&keelson.JoinConfig{})
	root.RunE = func(*cobra.Command, []string) error { return nil }
	var problems strings.Builder
	root.SetErr(&problems)
	require.Zero(t, cmdline.Execute(t.Context(), root, strings.Fields(joinFlags)), &problems)
	require.Empty(t, problems.String())
}
