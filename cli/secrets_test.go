package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

func TestChildrenInheritNoCredentials(t *testing.T) {
	join := " --data-dir d --join https://x --ca-hash sha256:" + strings.Repeat("0", 64)
	for line, wantToken := range map[string]string{
		"agent" + join:                          "hunter2",
		"agent --token other" + join:            "other",
		"server" + join:                         "hunter2",
		"server --backup-dir the-flag-prevails": "",
	} {
		t.Run(line, func(t *testing.T) {
			for _, name := range []string{"TOKEN", "BACKUP_PASSPHRASE", "BACKUP_URL", "RESTORE", "DB_PASSWORD"} {
				t.Setenv("FARM_"+name, "hunter2")
			}
			if strings.HasPrefix(line, "server --data-dir") {
				t.Setenv("FARM_RESTORE", "") // it excludes --join
			}
			t.Setenv("FARM_LOG_LEVEL", "error")
			app := farm()
			app.EnvPrefix = "FARM"
			commands := cli.New(app)
			commands.Server.Flags().String("db-password", "", "")
			var inherited []string
			for _, cmd := range []*cobra.Command{commands.Server, commands.Agent} {
				cmd.PreRun = func(*cobra.Command, []string) { inherited = os.Environ() }
				cmd.RunE = func(*cobra.Command, []string) error { return nil }
			}
			require.Zero(t, cmdline.Execute(t.Context(), commands.Root, strings.Fields(line)))
			require.Equal(t, wantToken, app.Agent.Token+app.Config.Join.Token)
			require.Contains(t, inherited, "FARM_LOG_LEVEL=error")
			for _, variable := range inherited {
				require.NotContains(t, variable, "hunter2")
			}
		})
	}
}
