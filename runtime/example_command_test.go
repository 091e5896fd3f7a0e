package runtime_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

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
		Name:      "greeter",
		Command:   []string{"sh", "-c"},
		Args:      []string{"echo hello; exit 3"},
		Dir:       os.TempDir(),
		Stdout:    os.Stdout,
		Stderr:    os.Stderr,
		StopGrace: 5 * time.Second,
	})
	fmt.Println(err)
	// Output:
	// hello
	// run greeter: command terminated with exit code 3
}
