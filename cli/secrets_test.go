package cli_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/command"
	"github.com/keelson-dev/keelson/controlplane"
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
			require.Zero(t, command.Execute(t.Context(), commands.Root, strings.Fields(line)))
			require.Equal(t, wantToken, app.Agent.Token+app.Config.Join.Token)
			require.Contains(t, inherited, "FARM_LOG_LEVEL=error")
			for _, variable := range inherited {
				require.NotContains(t, variable, "hunter2")
			}
		})
	}
}

// vault is a backup storage whose credentials are in a variable.
type vault struct{ controlplane.BackupStorage }

func (vault) SecretVariables() []string { return []string{"VAULT_KEY"} }

func TestChildrenInheritNoCredentialsOfBackupStorages(t *testing.T) {
	dir := t.TempDir()
	startServer(t, t.TempDir(), "").do("backup save %s", filepath.Join(dir, "saved"))
	for _, flags := range []string{"--backup-url vault://b", "--restore vault://b/saved", "--backup-url vault://b --restore vault://b/saved"} {
		t.Setenv("VAULT_KEY", "hunter2")
		app := farm()
		app.BackupStorages = map[string]func(context.Context, string) (controlplane.BackupStorage, error){
			"vault": func(context.Context, string) (controlplane.BackupStorage, error) {
				if os.Getenv("VAULT_KEY") == "" {
					return nil, errors.New("no credentials")
				}
				return vault{controlplane.BackupDir(dir)}, nil
			},
		}
		p := start(t, app, "", strings.Fields("server --listen 127.0.0.1:0 --data-dir "+t.TempDir()+" "+flags)...)
		p.await(t, "the API is at")
		require.Empty(t, os.Getenv("VAULT_KEY"), flags)
		p.stop().succeeds(t)
	}
}
