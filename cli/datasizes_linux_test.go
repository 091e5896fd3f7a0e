package cli_test

import (
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestDataListShowsSizes(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	id, content := s.startUnit(), make([]byte, 2<<20)
	_, _ = rand.Read(content) // a file system may compress zeros
	require.NoError(t, os.WriteFile(filepath.Join(s.dirs["a"], "data", id, "files", "greeting"), content, 0o600))
	s.until("data list", " 2 MiB\n")
	require.Eventually(t, func() bool { // under load, an agent can be late
		var list struct {
			Items []struct{ Size agentapi.DataSize }
		}
		if json.Unmarshal([]byte(s.do("data list -o json")), &list) != nil || list.Items[0].Size.Bytes == nil {
			return false
		}
		return *list.Items[0].Size.Bytes>>20 == 2
	}, patience, patience/600)

	s.agents["a"].stop()
	s.until("get box a", " false ")
	listing := s.data("", "list")
	require.Regexp(t, id+` +a +tasks default/db +Owned.* unknown\n`, listing.succeeds(t))
	require.Contains(t, listing.stderr.String(), "Warning: no full size of tasks default/db on a: the agent is offline")
}
