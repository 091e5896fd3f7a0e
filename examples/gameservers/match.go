package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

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

var (
	matches     = kind.Must(kind.Define[MatchSpec, struct{}]("games.example.com/v1", "Match"))
	errNoServer = errors.New("the fleet has no free server")
)

// selectable gives servers a field selector, so that an allocation need not read the whole fleet.
var selectable = kind.Strategy{Fields: map[string]func(kind.Instance) string{"freeIn": freeIn}}

// freeIn returns the fleet of a server that can take a match, and "" for any other.
func freeIn(obj kind.Instance) string {
	if s := obj.(*Server); s.Status.Available() && s.Status.Match == "" && s.DeletionTimestamp == nil {
		return s.Labels[agent.SetLabel]
	}
	return ""
}

// allocate creates a match and gives it a free server, in one transaction. That fails with a conflict if the server has changed since it
// was read, because another client has taken it or its fleet has deleted it.
func allocate(ctx context.Context, c client.Client, fleet, name string) (*Match, error) {
	free := client.Fields(fields.AndSelectors(fields.OneTermEqualSelector("freeIn", fleet), fields.OneTermNotEqualSelector("freeIn", "")))
	for {
		page, err := client.For(c, servers).List(ctx, client.InNamespace("default"), free, client.Limit(16))
		if err != nil {
			return nil, err
		}
		if len(page.Items) == 0 {
			return nil, errNoServer
		}
		server := servers.Copy(page.Items[rand.IntN(len(page.Items))])
		server.Status.Match = name
		match := &Match{Spec: MatchSpec{Server: server.Name, Address: server.Status.Address}}
		match.Namespace, match.Name = server.Namespace, name
		controller.SetOwner(server, match, servers.Kind())
		_, err = client.Transact(ctx, c, client.For(c, servers).UpdateStatusRequest(server), client.For(c, matches).CreateRequest(match))
		if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
			return match, err
		}
	}
}

func allocateCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "allocate FLEET MATCH", Short: "Give a match a free server, and print its address", Args: cobra.ExactArgs(2)}
	kubeconfig := cmd.Flags().String("kubeconfig", "kubeconfig", "the caller's kubeconfig `file`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := https.FromKubeconfig(*kubeconfig)
		if err != nil {
			return err
		}
		defer c.Close()
		match, err := allocate(cmd.Context(), c, args[0], args[1])
		if err == nil {
			fmt.Println(match.Spec.Address)
		}
		return err
	}
	return cmd
}
