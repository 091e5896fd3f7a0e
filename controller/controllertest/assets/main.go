package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// programs maps each name of the executable to its main function. Under any other name, the executable installs the binaries.
var programs = map[string]func(ctx context.Context, args []string, out io.Writer) error{
	"kube-apiserver": runAPIServer,
	"etcd":           runEtcd,
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	name := host.command(os.Args[0])
	run, ok := programs[name]
	if !ok {
		name, run = "assets", installer{notes: os.Stderr, platform: host}.run
	}
	if parent := os.Getppid(); ok && host.startedByTest(parent, os.Args[1:]) {
		go func() {
			host.awaitExit(parent)
			stop()
		}()
	}
	if name == "kube-apiserver" && host.discards(os.Stdout) {
		_ = host.tellParent(fmt.Sprintf("keelson: starting kube-apiserver %s (Keelson %s)\n", kubernetesVersion(), version())) // only a notice
	}
	switch err := run(ctx, os.Args[1:], os.Stdout); {
	case errors.Is(err, flag.ErrHelp):
	case err != nil:
		host.report(os.Stderr, fmt.Sprintf("keelson: %s: %v\n", name, err))
		stop()
		os.Exit(1)
	}
}
