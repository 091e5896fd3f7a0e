// Ci is a continuous integration system: servers queue jobs, and runners that can only dial out run them. See docs/agents.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
)

var errUsage = errors.New("usage: ci server [flags] | ci runner [flags] | ci exec [flags] JOB COMMAND [ARGUMENT...]")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal exits at once
	err := run(ctx, os.Args[1:])
	if exit, ok := errors.AsType[*client.ExitError](err); ok {
		os.Exit(exit.Code)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "ci:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errUsage
	}
	log := zap.Must(zap.NewProduction(zap.IncreaseLevel(zap.WarnLevel)))
	flags := flag.NewFlagSet(args[0], flag.ExitOnError)
	switch args[0] {
	case "server":
		cfg := serverConfig()
		cfg.Logger = log
		joinFlags(flags, &cfg.DataDir, &cfg.Join.Servers, &cfg.Join.CAHash, &cfg.Join.Token)
		flags.StringVar(&cfg.Listen, "listen", "127.0.0.1:6443", "address of the HTTPS API")
		flags.Func("hosts", "further names of the API, such as a load balancer's, separated by commas", list(&cfg.Hosts))
		flags.DurationVar(&cfg.Agents[0].Timeout, "timeout", 0, "how long a runner may be silent (default 40s)")
		kubeconfig := flags.String("kubeconfig", "kubeconfig", "file to write the administrator's kubeconfig to")
		_ = flags.Parse(args[1:]) // exits on an error
		return serve(ctx, cfg, *kubeconfig)
	case "runner":
		r := runners.New()
		cfg := runnerConfig(r, runScript)
		cfg.Logger = log
		joinFlags(flags, &cfg.DataDir, &cfg.Servers, &cfg.CAHash, &cfg.Token)
		flags.StringVar(&r.Name, "name", "", "name of this runner")
		flags.Int64Var(&r.Status.CPUs, "cpus", 2, "CPUs to offer")
		flags.Int64Var(&r.Status.GPUs, "gpus", 0, "GPUs to offer")
		_ = flags.Parse(args[1:])
		return runRunner(ctx, cfg)
	case "exec":
		kubeconfig := flags.String("kubeconfig", "kubeconfig", "the user's kubeconfig")
		namespace := flags.String("n", "default", "namespace of the job")
		_ = flags.Parse(args[1:])
		if flags.NArg() >= 2 {
			return execInJob(ctx, *kubeconfig, *namespace, flags.Arg(0), flags.Args()[1:])
		}
	}
	return errUsage
}

func joinFlags(flags *flag.FlagSet, dataDir *string, servers *[]string, hash, token *string) {
	flags.StringVar(dataDir, "data-dir", "ci-"+flags.Name(), "directory for this process's state")
	flags.Func("join", "URLs of servers, separated by commas", list(servers))
	flags.StringVar(hash, "ca-hash", "", "hash of the servers' CA")
	flags.StringVar(token, "token", "", "token for the first start")
}

func list(into *[]string) func(string) error {
	return func(text string) error {
		*into = append(*into, strings.Split(text, ",")...)
		return nil
	}
}
