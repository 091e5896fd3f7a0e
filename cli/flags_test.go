package cli_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/storageversion"
	"github.com/keelson-dev/keelson/store"
)

// configOf returns the Config with which a command line would run the server.
func configOf(t *testing.T, args ...string) *controlplane.Config {
	t.Helper()
	app := farm()
	commands := cli.New(app)
	commands.Server.RunE = func(*cobra.Command, []string) error { return nil }
	commands.Root.SetErr(t.Output())
	require.Zero(t, cmdline.Execute(t.Context(), commands.Root, append([]string{"server"}, args...)))
	return app.Config
}

func TestFlagsOverrideTheEnvironmentWhichOverridesTheFile(t *testing.T) {
	file := write(t, "data-dir: 010\nlisten: file:1\nname: no\nhosts: [a, b]\njoin: https://x\ntoken-file: /absent\nstorage-quota: 2Gi\n")
	t.Setenv("KEELSON_LISTEN", "env:1")
	t.Setenv("KEELSON_TOKEN", "from-env")
	t.Setenv("KEELSON_STORAGE_QUOTA", "1Gi")
	t.Setenv("KEELSON_CONFIG", file)
	cfg := configOf(t, "--storage-quota=3M")
	require.Equal(t, []string{"010", "env:1"}, []string{cfg.DataDir, cfg.Listen})
	require.Equal(t, controlplane.JoinConfig{Servers: []string{"https://x"}, Token: "from-env", Name: "no"}, cfg.Join)
	require.Equal(t, []string{"a", "b"}, cfg.Hosts)
	require.EqualValues(t, 3_000_000, cfg.StorageQuota)
	require.Equal(t, "from-file", configOf(t, "--token-file", write(t, "\ufefffrom-file\r\n")).Join.Token)
}

func TestTimeoutOfAgents(t *testing.T) {
	t.Parallel()
	require.Equal(t, farm().Config.Agents[0].Timeout, configOf(t).Agents[0].Timeout)
	require.Equal(t, 24*time.Hour, configOf(t, "--timeout=1d").Agents[0].Timeout)
	run(t, "server --timeout 1.5s").fails(t, 2, "want whole seconds")
}

func TestVariablesThatDoNotApplyAreIgnored(t *testing.T) {
	t.Setenv("KEELSON_TOKEN", "x")
	t.Setenv("KEELSON_BACKUP_PASSPHRASE", "secret")
	cfg := configOf(t)
	require.Zero(t, cfg.Join.Token)
	require.Zero(t, cfg.Backups)
	t.Setenv("KEELSON_BACKUP_PASSPHRASE", "secret")
	require.Equal(t, "secret", configOf(t, "--backup-dir", "b").Backups.Passphrase)
}

// A server that ignored the line for a member would found a second cluster. The line for an agent may be meant for another command.
func TestServerJoinsWithAMembersLineInAVariable(t *testing.T) {
	const flags, token = "--join https://x --ca-hash sha256:1 --token ", "member.abcdefghijklmnopqrstuvwxyz"
	for line, want := range map[string]controlplane.JoinConfig{
		flags + token:                     {Servers: []string{"https://x"}, CAHash: "sha256:1", Token: token, Name: "two"},
		flags + "abcdef.0123456789abcdef": {},
		token:                             {},
	} {
		for variable, value := range map[string]string{"KEELSON_TOKEN": line, "KEELSON_TOKEN_FILE": write(t, line+"\n")} {
			t.Run(variable, func(t *testing.T) {
				t.Setenv(variable, value)
				t.Setenv("KEELSON_NAME", "two")
				require.Equal(t, want, configOf(t, "--data-dir", "d").Join, line)
			})
		}
	}
}

func TestSingleDashes(t *testing.T) {
	cfg := configOf(t, "-data-dir", "-listen", "-hosts=a,b", "--v", "-v=true", "-backup-dir", "b", "-backup-every", "1h", "-hold-version", "1")
	require.Equal(t, "-listen", cfg.DataDir, "a value is no flag")
	require.Equal(t, []string{"a", "b"}, cfg.Hosts)
	require.Equal(t, time.Hour, cfg.Backups.Every)
	var adjusted store.Config
	cfg.Store(&adjusted)
	require.Equal(t, 1, adjusted.HoldVersion)
	require.Contains(t, run(t, "server -help").succeeds(t), "farm server --data-dir")
}

func TestMistakes(t *testing.T) {
	t.Parallel()
	config := func(text string) string { return "server --config " + write(t, text) }
	kubeconfig := " --server https://127.0.0.1:1 --token x --certificate-authority " + os.DevNull
	for line, want := range map[string]string{
		"":                                        "want a command",
		"backup":                                  "want a command",
		"stats":                                   `unknown argument "stats"; did you mean status?`,
		"member remve a":                          "did you mean remove?",
		"scale web --replicas 3":                  `unknown argument "scale"`,
		"member remve a --force":                  "did you mean remove?",
		"member remove":                           "too few arguments",
		"server now":                              `unknown argument "now"`,
		"server -datadir x":                       "-datadir; did you mean --data-dir?",
		"server --token x":                        "--token needs --join",
		"server --listen x":                       "want host:port",
		"server --storage-quota 5m":               "want whole bytes",
		"server --log-format xml":                 "want text or json",
		"server --backup-dir a --backup-url b":    "both set",
		"server --first-start":                    "--first-start needs --restore-if-empty",
		"server --token-file " + write(t, " \n"):  "is empty",
		"agent --data-dir x":                      "--join is required",
		"agent --data-dir x --join https://x":     "--ca-hash is required",
		"agent --data-dir x --join y --ca-hash z": `--ca-hash "z": want sha256:`,
		"agent --join https://x":                  "--data-dir is required",
		"backup restore x":                        "--data-dir is required",
		"status -o xml":                           "want json or yaml",
		"exec build":                              "too few arguments",
		"logs a --tail 1 -f" + kubeconfig:         "both set",
		"logs pod/a" + kubeconfig:                 `unknown kind "pod": want task`,
		"token create node" + kubeconfig:          "want agent or member",
		"token revoke" + kubeconfig:               "want either an ID",
		"certificate rotate-ca all" + kubeconfig:  `unknown step "all"`,
		config("listen: a:1\ndataDir: x\n"):       `:2: unknown key "dataDir"; did you mean data-dir?`,
		config("listen: [a, b]\n"):                ":1: listen: want one value",
		config("listen: a:1\nlisten: b:1\n"):      "listen",
		config("backup-keep: many\n"):             `:1: invalid argument "many"`,
		config("hosts:\n\t- a\n"):                 "line 2",
		config("token: x\n"):                      "--token needs --join",
		config("- listen\n"):                      "want lines such as",
	} {
		t.Run(strings.ReplaceAll(want, "/", "_"), func(t *testing.T) { run(t, line).fails(t, 2, want) })
	}
	run(t, "server --backup-url s3://bucket").fails(t, 1, `unknown scheme "s3": this binary knows the schemes file`)
}

func TestEveryCommandHasAnExample(t *testing.T) {
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		require.NotEmpty(t, cmd.Short, cmd.CommandPath())
		require.True(t, cmd.HasSubCommands() || strings.Contains(cmd.Example, cmd.CommandPath()), cmd.CommandPath())
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(cli.New(farm()).Root)
	require.Contains(t, run(t, "completion bash").succeeds(t), "__start_farm")
}

// listenAsSystemd returns a function that waits for the next notification.
func listenAsSystemd(t *testing.T) (next func() string) {
	dir, err := os.MkdirTemp("", "n") // the path of a socket is short
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	systemd, err := net.ListenPacket("unixgram", filepath.Join(dir, "s"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = systemd.Close() })
	require.NoError(t, systemd.SetDeadline(time.Now().Add(patience)))
	t.Setenv("NOTIFY_SOCKET", systemd.LocalAddr().String())
	return func() string {
		message := make([]byte, 64)
		n, _, err := systemd.ReadFrom(message)
		require.NoError(t, err)
		return string(message[:n])
	}
}

// The other members are upgraded only after this one is ready, so a migration that waits for them must not delay that.
func TestWaitingMigrationNotifiesSystemd(t *testing.T) {
	next := listenAsSystemd(t)
	root := cli.New(cli.App{Name: "cluster", Started: func(ctx context.Context, _ *controlplane.ControlPlane) error {
		storageversion.ReportWait(ctx)
		<-ctx.Done()
		return ctx.Err()
	}}).Root
	root.SetArgs([]string{"server", "--data-dir=", "--listen", "127.0.0.1:0"})
	root.SetErr(t.Output())
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- root.ExecuteContext(ctx) }()
	require.Equal(t, "READY=1", next())
	stop()
	require.Equal(t, "STOPPING=1", next())
	require.NoError(t, <-stopped)
}

func TestMountedServerNotifiesSystemd(t *testing.T) {
	next := listenAsSystemd(t)
	started := make(chan string, 1)
	commands := cli.New(cli.App{Name: "cluster", Started: func(_ context.Context, cp *controlplane.ControlPlane) error {
		started <- cp.URL()
		return nil
	}})
	root := &cobra.Command{Use: "shop"}
	root.AddCommand(commands.Root)
	root.SetArgs([]string{"cluster", "server", "--data-dir=", "--listen", "127.0.0.1:0"})
	root.SetErr(t.Output())
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- root.ExecuteContext(ctx) }()
	require.Equal(t, "READY=1", next())
	require.Len(t, started, 1)
	stop()
	require.Equal(t, "STOPPING=1", next())
	require.NoError(t, <-stopped)
}
