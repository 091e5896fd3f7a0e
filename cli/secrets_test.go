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

func TestClusterSecret(t *testing.T) {
	secret := run(t, "token secret").succeeds(t)
	credential := run(t, "token credential --cluster-secret-file "+write(t, secret)).succeeds(t)
	run(t, "token credential").fails(t, 2, "KEELSON_CLUSTER_SECRET")
	run(t, "token credential --cluster-secret-file "+write(t, credential)).fails(t, 1, "it is the agents' credential")
	run(t, "token credential --cluster-secret-file "+secret).fails(t, 2, "keelson-secret-1-***")
	t.Setenv("KEELSON_CLUSTER_SECRET_FILE", write(t, secret))
	require.Equal(t, credential, run(t, "token credential").succeeds(t))
	t.Setenv("KEELSON_CLUSTER_SECRET_FILE", "")

	// A server that ignored the variable would start a cluster of its own.
	t.Setenv("KEELSON_CLUSTER_SECRET", secret)
	require.Contains(t, run(t, "server --data-dir "+t.TempDir()).wait().stderr.String(), "secret needs --join")

	// A server and an agent share their variables.
	t.Setenv("KEELSON_CLUSTER_SECRET", secret)
	t.Setenv("KEELSON_TOKEN", credential)
	app := farm()
	commands := cli.New(app)
	commands.Server.RunE = func(*cobra.Command, []string) error { return nil }
	require.Zero(t, cmdline.Execute(t.Context(), commands.Root, strings.Fields("server --data-dir d --join https://a")))
	require.Equal(t, secret, app.Config.Join.Secret)
	require.Empty(t, app.Config.Join.Token)
	require.Empty(t, os.Getenv("KEELSON_CLUSTER_SECRET"))
}
