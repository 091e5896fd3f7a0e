package cli_test

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
)

// An application binds its own flags to its Config, and mounts the commands in its existing tree.
func ExampleApp() {
	cfg := controlplane.Config{DataDir: "/var/lib/shop"}
	commands := cli.New(cli.App{Name: "shop cluster", Config: &cfg})
	commands.Server.Flags().IntVar(&cfg.MaxRequests, "max-requests", 100, "how many requests are served at once")
	commands.Root.Use = "cluster"

	root := &cobra.Command{Use: "shop"}
	root.AddCommand(commands.Root)
	// cli.Main(root) or root.Execute() would run it.

	fmt.Println(commands.Server.CommandPath(), commands.Server.Flag("data-dir").DefValue)
	// Output: shop cluster server /var/lib/shop
}
