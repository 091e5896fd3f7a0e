package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// serve responds with the request's body, the task's name and the build.
func serve(t *agent.Task[*api.Task]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	return http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // the response shows a failure
		if t.Unit.Spec.Result == api.ServeErrors {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintf(w, "%s %s on %s\n", body, t.Unit.Name, build)
	}))
}

func addRequestCommand(commands cli.Commands) {
	cmd := &cobra.Command{
		Use:   "request NAMESPACE SET",
		Short: "Send requests to a set through a gateway, and print each distinct response",
		Args:  cobra.ExactArgs(2),
	}
	commands.Root.AddCommand(commands.WithClient(cmd, request))
}

func request(ctx context.Context, c client.Client, _ string, args []string) error {
	route := func(*http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: args[0], Set: args[1], Port: "http"}, nil
	}
	g, err := gateway.New(c, api.Tasks.Kind(), route, gateway.Config{Sets: api.TaskSets.Kind()})
	if err != nil {
		return err
	}
	defer g.Close()
	responses := map[string]bool{}
	for range 30 {
		w := httptest.NewRecorder()
		g.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader("hello")))
		if w.Code != http.StatusOK {
			return fmt.Errorf("%d: %s", w.Code, w.Body)
		}
		responses[w.Body.String()] = true
	}
	fmt.Print(strings.Join(slices.Sorted(maps.Keys(responses)), ""))
	return nil
}
