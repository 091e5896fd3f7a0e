package runtime_test

import (
	"context"
	"fmt"
	"log"
	"os"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
)

func ExampleRunCommand() {
	ctx := context.Background()
	root, err := os.MkdirTemp("", "example-")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(root) }()
	rt, err := process.New(process.Config{Root: root})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = rt.Close(ctx) }()

	err = kruntime.RunCommand(ctx, rt, kruntime.Command{
		Command: []string{"sh", "-c", "echo hello; exit 3"},
		Stdout:  os.Stdout,
	})
	fmt.Println(err)
	// Output:
	// hello
	// run command: command terminated with exit code 3
}
