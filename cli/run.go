package cli

import (
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controlplane"
)

// Run is the complete main function of an application that needs no further settings or commands. It does not return, and is short for:
//
//	commands := cli.New(cli.App{Config: &controlplane.Config{Parts: parts}, Kubeconfig: "kubeconfig"})
//	cli.Main(commands.Root)
func Run(parts ...app.Part) {
	commands := New(App{Config: &controlplane.Config{Parts: parts}, Kubeconfig: "kubeconfig"})
	Main(commands.Root)
}
