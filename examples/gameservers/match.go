package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

type (
	// Match tells players where to connect. It is deleted with its server.
	Match     = kind.Object[MatchSpec, struct{}]
	MatchSpec struct {
		Server  string `json:"server"`
		Address string `json:"address"`
	}
)

var matches = kind.Must(kind.Define[MatchSpec, struct{}]("games.example.com/v1", "Match"))

// allocate claims a free server for a match, and creates the match. It can be repeated after any error, and then gets the same server.
func allocate(ctx context.Context, c client.Client, fleet, name string, wait time.Duration) (*Match, error) {
	request := agent.ClaimRequest{Namespace: "default", Set: fleet, ID: name, Wait: wait}
	server, err := agent.Claim(ctx, c, serverUnits.Units(), request, func(s *Server) { s.Spec.Match = name })
	if err != nil {
		return nil, err
	}
	match := &Match{
		Namespace: server.Namespace, Name: name,
		Spec: MatchSpec{Server: server.Name, Address: server.Status.Address},
	}
	controller.SetOwner(server, match, servers.Kind())
	_, createErr := client.For(c, matches).Create(ctx, match)
	if !apierrors.IsAlreadyExists(createErr) {
		return match, createErr
	}
	existing, err := client.For(c, matches).Get(ctx, match.Namespace, name)
	if err != nil || existing.Spec.Server == server.Name {
		return existing, err
	}
	// The name belongs to a match of another user or fleet, so the server is released.
	return nil, errors.Join(createErr, client.For(c, servers).Delete(ctx, server.Namespace, server.Name))
}

func allocateCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "allocate FLEET MATCH", Short: "Give a match a free server, and print its address", Args: cobra.ExactArgs(2)}
	kubeconfig := cmd.Flags().String("kubeconfig", "kubeconfig", "the caller's kubeconfig `file`")
	wait := cmd.Flags().Duration("wait", 0, "how long to wait for a free server")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := https.FromKubeconfig(*kubeconfig)
		if err != nil {
			return err
		}
		defer c.Close()
		match, err := allocate(cmd.Context(), c, args[0], args[1], *wait)
		if err == nil {
			fmt.Println(match.Spec.Address)
		}
		return err
	}
	return cmd
}
