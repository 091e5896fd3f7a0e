package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRunCommandPassesUnitTokens(t *testing.T) {
	users := []*syscall.Credential{nil}
	if os.Geteuid() == 0 {
		users = append(users, &syscall.Credential{Uid: 1234, Gid: 1234})
	}
	for _, user := range users {
		var log strings.Builder
		task := commandTask(t, &log)
		task.TokenDir = filepath.Join(task.Dir, tokensDir)
		require.NoError(t, os.Chmod(task.Dir, 0o700))
		require.NoError(t, os.Mkdir(task.TokenDir, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(task.TokenDir, "files"), []byte("token"), 0o644))
		cmd := exec.Command("sh", "-ec", `echo "$(cat "$KEELSON_TOKEN_DIR/files")"`)
		cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: user}
		require.NoError(t, task.RunCommand(t.Context(), cmd))
		require.Equal(t, "token\n", log.String())
	}
}
