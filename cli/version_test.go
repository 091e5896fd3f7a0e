package cli_test

import (
	"encoding/json"
	"errors"
	"runtime"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/agentcli"
	"github.com/keelson-dev/keelson/internal/release"
)

const platform = runtime.GOOS + "/" + runtime.GOARCH

func TestVersion(t *testing.T) {
	t.Setenv("KUBECONFIG", write(t, "no kubeconfig"))
	mounted := func() *cobra.Command {
		fail := func(*cobra.Command, []string) error { return errors.New("the application's database is down") }
		shop := &cobra.Command{Use: "shop", PersistentPreRunE: fail, PersistentPostRunE: fail}
		shop.PersistentFlags().String("database", "", "")
		require.NoError(t, shop.MarkPersistentFlagRequired("database"))
		shop.AddCommand(cli.New(farm()).Root)
		return shop
	}
	for name, root := range map[string]func() *cobra.Command{
		"cli":      func() *cobra.Command { return cli.New(cli.App{}).Root },
		"agentcli": func() *cobra.Command { return agentcli.New(agentcli.App{Agent: farm().Agent}).Root },
		"mounted":  mounted,
	} {
		t.Run(name, func(t *testing.T) {
			var got map[string]any
			require.NoError(t, json.Unmarshal([]byte(startTree(t, root(), "", "version", "-o", "json").succeeds(t)), &got))
			require.Subset(t, got, map[string]any{"release": release.Name(), "go": runtime.Version(), "platform": platform})
			require.Regexp(t, `\nRelease: +`+release.Name()+`\n`, startTree(t, root(), "", "version").succeeds(t))
			require.Contains(t, startTree(t, root(), "", "--version").succeeds(t), platform)
			startTree(t, root(), "", "version", "more").fails(t, 2, `unknown argument "more"`)
		})
	}
	require.Contains(t, startTree(t, mounted(), "", "farm", "version").succeeds(t), platform)
}

func TestVersionGivesWay(t *testing.T) {
	t.Parallel()
	echo := func(cmd *cobra.Command, args []string) { cmd.Print(args) }
	for name, c := range map[string]struct {
		adjust func(root *cobra.Command)
		args   []string
		want   string
	}{
		"cobra's flag":    {adjust: func(root *cobra.Command) { root.Version = "7" }, args: []string{"--version"}, want: "^farm version 7\n$"},
		"cobra's version": {adjust: func(root *cobra.Command) { root.Version = "7" }, args: []string{"version"}, want: "Version: +7\n"},
		"a subcommand's flag": {args: []string{"--version", "3", "deploy"}, want: "^3$", adjust: func(root *cobra.Command) {
			deploy := &cobra.Command{Use: "deploy", Run: func(cmd *cobra.Command, _ []string) { cmd.Print(cmd.Flag("version").Value) }}
			deploy.Flags().String("version", "", "")
			root.AddCommand(deploy)
		}},
		"a root without commands": {args: []string{"version"}, want: `^\[version\]$`, adjust: func(root *cobra.Command) {
			*root = cobra.Command{Use: "echo", Run: echo}
		}},
	} {
		root := cli.New(farm()).Root
		c.adjust(root)
		require.Regexp(t, c.want, startTree(t, root, "", c.args...).succeeds(t), name)
	}
	root := cli.New(farm()).Root
	root.AddCommand(&cobra.Command{Use: "version", Run: echo})
	startTree(t, root, "", "--version").fails(t, 2, "not defined") // it would contradict the application's command
}
