package https

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTokenFileIsReadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		write := func(name, text string) {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		write("token", "\ufefffirst\r\n")
		write("config", `{current-context: x, contexts: [{name: x, context: {cluster: c, user: u}}],
  clusters: [{name: c, cluster: {server: "https://api"}}], users: [{name: u, user: {tokenFile: token}}]}`)
		c, err := FromKubeconfig(filepath.Join(dir, "config"))
		require.NoError(t, err)
		afterAMinute := func() string {
			time.Sleep(time.Minute)
			h := http.Header{}
			c.identify(h)
			return h.Get("Authorization")
		}
		require.Equal(t, "Bearer first", afterAMinute())
		write("token", "second")
		require.Equal(t, "Bearer second", afterAMinute())
		write("token", "")
		require.Equal(t, "Bearer second", afterAMinute())
		require.NoError(t, os.Remove(filepath.Join(dir, "token")))
		require.Equal(t, "Bearer second", afterAMinute())
	})
}
