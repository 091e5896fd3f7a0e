package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
)

// The names that an application of release 81e41234 is likely to own. Add the name of each new command, flag and status field.
var (
	ownedCommands = []string{"port-forward", "get", "apply", "delete", "wait", "approve", "version"}

	ownedFlags = []struct{ command, name, shorthand string }{ // those of the root are persistent
		{"server", "runtime", ""},
		{"server", "ignore-newer-backups", ""},
		{"server", "backup-unencrypted", ""},
		{"server", "timeout", ""},
		{"", "timeout", ""},
		{"", "version", ""},
		{"", "year", "y"},
		{"agent", "runtime", ""},
		{"agent", "ping-interval", ""},
		{"agent", "port-range", ""},
		{"agent", "advertise-ip", ""},
		{"", "runtime", ""},
		{"", "format", "o"},
		{"", "log-file", "l"},
		{"", "file", "f"},
		{"", "workers", "w"},
		{"", "admin", "A"},
		{"", "region", "R"},
		{"", "selector", "s"},
	}
)

type ownedStatus struct {
	agent.UnitStatus `json:",inline"`
	Ports            []string `json:"ports,omitempty"`
	Index            string   `json:"index,omitempty"`
}

// ownedValues has a value for each field of ownedStatus.
const ownedValues = `{"ports": ["http"], "index": "first"}`

func TestApplicationOwnsCommands(t *testing.T) {
	t.Parallel()
	for _, name := range ownedCommands {
		for _, own := range []*cobra.Command{{Use: name + " THING"}, {Use: "other", Aliases: []string{name}}} {
			own.Run = func(cmd *cobra.Command, _ []string) { cmd.Print("the application's") }
			root := cli.New(farm()).Root
			root.AddCommand(own)
			require.Equal(t, "the application's", startTree(t, root, "", name).succeeds(t))
			for _, cmd := range root.Commands() {
				require.True(t, cmd == own || cmd.Name() != name, "%s is there twice", name)
			}
		}
	}
}

func TestApplicationOwnsArguments(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		args             cobra.PositionalArgs
		mounted, ownsAll bool
	}{
		"any arguments":       {args: cobra.ArbitraryArgs, ownsAll: true},
		"two arguments":       {args: cobra.ExactArgs(2), ownsAll: true},
		"no check, mounted":   {mounted: true, ownsAll: true},
		"no check, as a root": {},
		"no arguments":        {args: cobra.NoArgs},
	} {
		root, line := cli.New(farm()).Root, []string{"delete", "cache"}
		root.Args, root.Run = c.args, func(cmd *cobra.Command, args []string) { cmd.Print(args) }
		if c.mounted {
			shop := &cobra.Command{Use: "shop"}
			shop.AddCommand(root)
			root, line = shop, append([]string{"farm"}, line...)
		}
		if c.ownsAll {
			require.Equal(t, "[delete cache]", startTree(t, root, "", line...).succeeds(t), name)
		} else {
			require.Contains(t, startTree(t, root, "", "delete", "--help").succeeds(t), "Delete objects", name)
		}
	}
}

func TestWithClientAfterRootWasReplaced(t *testing.T) {
	t.Parallel()
	app := farm()
	app.Kubeconfig = "the-applications-kubeconfig"
	commands, nothing := cli.New(app), func(context.Context, client.Client, string, []string) error { return nil }
	shop := &cobra.Command{Use: "shop"}
	shop.AddCommand(commands.Root)
	for _, c := range []cli.Commands{{Root: shop}, {Root: &cobra.Command{}, Server: commands.Server}} {
		require.Contains(t, c.WithClient(&cobra.Command{}, nothing).Flag("kubeconfig").Usage, app.Kubeconfig)
	}
	startTree(t, cli.Commands{}.WithClient(&cobra.Command{Use: "own"}, nothing), "").fails(t, 1, "Commands that cli.New returned")
}

func TestApplicationOwnsFlags(t *testing.T) {
	t.Parallel()
	for _, owned := range ownedFlags {
		commands := cli.New(farm())
		owner, _, err := commands.Root.Find(strings.Fields(owned.command))
		require.NoError(t, err)
		flags := owner.Flags()
		if owner == commands.Root {
			flags = owner.PersistentFlags()
		}
		value := flags.StringP(owned.name, owned.shorthand, "", "")
		for _, released := range slices.Clone(commands.Root.Commands()) {
			if released.Flags().ShorthandLookup(owned.shorthand) != nil { // the application has never been able to run it
				commands.Root.RemoveCommand(released)
			}
		}
		cli.Finalize(commands.Root)
		for _, cmd := range commands.Root.Commands() {
			require.NotPanics(t, func() { cmd.UsageString() }, "%s with %+v", cmd.Name(), owned)
		}
		require.NoError(t, owner.ParseFlags([]string{"--" + owned.name, "mine"}))
		require.Equal(t, "mine", *value)
	}
}

func TestAdditionsToAMountedTree(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	var format, taken, free string
	mount := func() *cobra.Command {
		commands := cli.New(farm())
		cmdline.LaterFlags(commands.Server, func(f *pflag.FlagSet) {
			f.StringVar(&taken, "format", "", "")
			f.StringVarP(&free, "later", "o", "", "")
		})
		own := &cobra.Command{Use: "own"}
		commands.Root.AddCommand(commands.WithClient(own, func(ctx context.Context, c client.Client, namespace string, _ []string) error {
			ns, err := client.For(c, kind.Namespace).Get(ctx, "", namespace)
			if err == nil {
				own.Print(ns.Name)
			}
			return err
		}))
		root := &cobra.Command{Use: "shop"}
		root.PersistentFlags().StringVarP(&format, "format", "o", "", "")
		root.AddCommand(commands.Root)
		cli.Finalize(root)
		return root
	}
	execute := func(line string) *process {
		return startTree(t, mount(), "", strings.Fields("farm "+line+" --kubeconfig "+s.kubeconfig)...)
	}
	require.Equal(t, "namespace/default\n", execute("get ns default -o mine --output name").succeeds(t))
	require.Equal(t, "mine", format)
	execute("get cm -A -n default").fails(t, 2, "choose one")
	require.Equal(t, "kube-system", execute("own -n kube-system").succeeds(t))
	execute("own --token wrong").fails(t, 1, "does not accept the credentials")

	server, _, err := mount().Find([]string{"farm", "server"})
	require.NoError(t, err)
	require.NoError(t, server.ParseFlags([]string{"--format", "mine", "--later", "ours"}))
	require.Equal(t, []string{"mine", "", "ours"}, []string{format, taken, free})
	require.NotContains(t, server.UsageString(), "additions")
}

func TestApplicationOwnsStatusFields(t *testing.T) {
	t.Parallel()
	type unit = kind.Object[taskSpec, ownedStatus]
	units := kind.Must(kind.Define[taskSpec, ownedStatus]("farm.example.com/v1", "Task"))
	report := func(ctx context.Context, task *agent.Task[*unit]) error {
		return task.UpdateStatus(ctx, func(u *unit) { assert.NoError(t, json.Unmarshal([]byte(ownedValues), &u.Status)) })
	}
	app := func() cli.App {
		return cli.App{
			Config: &controlplane.Config{
				Kinds:  []*kind.Kind{boxes.Kind(), units.Kind()},
				Agents: []controlplane.Agents{{Kind: boxes.Kind(), Runs: []agent.AnyUnits{agent.Units[*unit]{Kind: units}}}},
			},
			Agent: &agent.Config{
				Kind: boxes.Kind(), Object: boxes.New(), Runners: []agent.AnyRunner{agent.Runner[*unit]{Kind: units, Run: report}},
			},
		}
	}
	admin := user{t, write(t, "")}
	server := start(t, app(), "", "server", "--data-dir=", "--listen", "127.0.0.1:0", "--kubeconfig", admin.kubeconfig)
	server.await(t, "kubectl --kubeconfig")
	start(t, app(), "", strings.Fields("agent --name box --data-dir "+t.TempDir()+" "+admin.do("token create agent"))...)
	admin.pipe(fmt.Sprintf(aTask, "a", 1), "apply").succeeds(t)
	admin.do("wait task/a --for=jsonpath={.status.phase}=Succeeded --timeout %s", patience)

	var want map[string]any
	require.NoError(t, json.Unmarshal([]byte(ownedValues), &want))
	var got struct{ Status map[string]any }
	admin.decode("get task/a", &got)
	require.Subset(t, got.Status, want)
}
