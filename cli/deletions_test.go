package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
)

func TestServerLogsDeletionsByDefault(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	unit := tasks.New()
	unit.Namespace, unit.Name = "default", "a"
	_, err := client.For(s.client(), tasks).Create(t.Context(), unit)
	require.NoError(t, err)
	s.do("delete task/a")
	require.Regexp(t, `deletions.*"default/a".*"user": "keelson-admin"`, s.stderr.String())
	require.Equal(t, 1, strings.Count(s.stderr.String(), "\tinfo\t"), "nothing else of that level is logged")
}
