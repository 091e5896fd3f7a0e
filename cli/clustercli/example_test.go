package clustercli_test

import (
	"fmt"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/cli/clustercli"
)

// One binary runs a cluster with pods, joins machines to it as nodes, and operates it. The configurations are the defaults of its flags.
func ExampleApp() {
	commands := clustercli.New(clustercli.App{
		Name:   "shop",
		Config: &keelson.Config{DataDir: "/var/lib/shop"},
		Node:   &keelson.JoinConfig{},
	})
	// cli.Main(commands.Root) would run it.

	fmt.Println(commands.Server.CommandPath(), commands.Server.Flag("data-dir").DefValue)
	fmt.Println(commands.Node.CommandPath())
	// Output:
	// shop server /var/lib/shop
	// shop node
}
