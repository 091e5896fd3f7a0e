// Package clustercli is package cli for a keelson.Config: a cluster with pods, and nodes that join it.
//
//	func main() {
//		process.Main() // lets nodes supervise pods that are processes
//		commands := clustercli.New(clustercli.App{Config: &keelson.Config{}, Node: &keelson.JoinConfig{}})
//		cli.Main(commands.Root)
//	}
package clustercli
