package cli_test

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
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
	cli.Finalize(root) // cli.Main(root) would do this too, and root.Execute() would not

	fmt.Println(commands.Server.CommandPath(), commands.Server.Flag("data-dir").DefValue)
	// Output: shop cluster server /var/lib/shop
}

// An application's own command uses the API with the caller's credentials.
func ExampleCommands_WithClient() {
	commands := cli.New(cli.App{Name: "shop"})
	price := &cobra.Command{Use: "price ITEM", Short: "Print the price of an item", Args: cobra.ExactArgs(1)}
	commands.WithClient(price, func(ctx context.Context, c client.Client, namespace string, args []string) error {
		prices, err := client.For(c, kind.ConfigMap).Get(ctx, namespace, "prices")
		if err != nil {
			return err
		}
		fmt.Println(prices.Data[args[0]])
		return nil
	})
	commands.Root.AddCommand(price)
	// cli.Main(commands.Root) would run it.

	fmt.Println(price.UseLine(), price.Flag("kubeconfig") != nil)
	// Output: shop price ITEM [flags] true
}
