// Wasm is a cluster whose pods are WebAssembly modules, run by wazero in this process. In this directory:
//
//	GOOS=wasip1 GOARCH=wasm go build -o guest.wasm ./guest
//	go run . &
//	kubectl --kubeconfig data/kubeconfig apply -f app.yaml
//	kubectl --kubeconfig data/kubeconfig logs job/hello
//
// A container's image names a WASI module in --modules, and its command and args are the module's arguments. Memory limits
// are enforced, volumes are read-only, and modules have no network. Pods stop with the program, and restart with it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"syscall"

	"github.com/tetratelabs/wazero"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/runtime/driver"
)

func main() {
	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
	modules := flag.String("modules", ".", "directory of the WebAssembly modules")
	dataDir := flag.String("data-dir", "data", "directory for the cluster's state and its kubeconfig")
	listen := flag.String("listen", "127.0.0.1:0", "address of the API server")
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "wasm: unknown argument %q: see --help\n", flag.Arg(0))
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *modules, *dataDir, *listen, func(cluster *keelson.Cluster) error {
		kubeconfig, err := cluster.Kubeconfig(ctx)
		if err != nil {
			return err
		}
		path := filepath.Join(*dataDir, "kubeconfig")
		if err := kubeconfig.Write(path); err != nil {
			return err
		}
		fmt.Printf("kubectl --kubeconfig %s apply -f app.yaml\n", path)
		<-ctx.Done()
		return nil
	})
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "wasm:", err)
		os.Exit(1)
	}
}

// run runs the cluster until use returns.
func run(ctx context.Context, modules, dataDir, listen string, use func(*keelson.Cluster) error) (err error) {
	dir, err := os.OpenRoot(modules)
	if err != nil {
		return fmt.Errorf("--modules: %w", err)
	}
	defer dir.Close()
	engine := &wasm{modules: dir, cache: wazero.NewCompilationCache()}
	runtime, err := driver.New(ctx, engine, driver.Config{Name: "wasm", Dir: filepath.Join(dataDir, "wasm")})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, runtime.Close(context.Background())) }()
	cluster, err := keelson.New(keelson.Config{
		DataDir: dataDir,
		Listen:  listen,
		Nodes:   []keelson.NodeConfig{{Name: "wasm-1", Runtime: runtime}},
	})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	used := make(chan error, 1)
	go func() {
		defer stop()
		if err := cluster.Ready(ctx); err != nil {
			used <- nil // Run has the reason
			return
		}
		used <- use(cluster)
	}()
	if err := cluster.Run(ctx); err != nil {
		return err
	}
	return <-used
}
