package main

import (
	"context"
	"os"

	"golang.org/x/term"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
)

// execInJob runs a command in a job's directory, on a terminal if the user is at one.
func execInJob(ctx context.Context, kubeconfig, namespace, job string, command []string) error {
	c, err := https.FromKubeconfig(kubeconfig)
	if err != nil {
		return err
	}
	defer c.Close()
	streams := client.Streams{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	keyboard := int(os.Stdin.Fd())
	if !term.IsTerminal(keyboard) || !term.IsTerminal(int(os.Stdout.Fd())) {
		return client.For(c, jobs).Exec(ctx, namespace, job, command, streams)
	}
	state, err := term.MakeRaw(keyboard)
	if err != nil {
		return err
	}
	defer func() { _ = term.Restore(keyboard, state) }()
	return client.For(c, jobs).ExecTTY(ctx, namespace, job, command, streams, nil)
}
