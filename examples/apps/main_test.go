package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// fakeInstance responds with its script after a second. It does not shut down gracefully.
func fakeInstance(_ context.Context, t *agent.Task[*Instance]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	return http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(time.Second)
		_, _ = io.WriteString(w, t.Unit.Spec.Script)
	}))
}

func fakePrepare(_ context.Context, t *agent.Task[*Instance]) error {
	if t.Unit.Spec.Script == "broken" {
		return errors.New("it does not start")
	}
	return nil
}

// load sends requests at a steady rate, and counts the responses by their text.
func load(handler http.Handler, perSecond, seconds int) map[string]int {
	responses := make(chan string, perSecond*seconds)
	for range cap(responses) {
		go func() {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://shop.default.localhost", strings.NewReader("order")))
			responses <- w.Body.String()
		}()
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	counts := map[string]int{}
	for range cap(responses) {
		counts[<-responses]++
	}
	return counts
}

func TestAnAppScalesAndChangesItsVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, machine := agenttest.New(t, controlplane.Config{Parts: parts}), machines.New()
		machine.Name = "a"
		runner := agent.Runner[*Instance]{Kind: instances, Prepare: fakePrepare, Run: fakeInstance}
		fleet.AddAgent(agent.Config{Kind: machines.Kind(), Object: machine, Runners: []agent.AnyRunner{runner}})
		_, err := client.Apply(t.Context(), fleet.Client(), fleet.ControlPlane().Kinds(),
			[]byte(`{apiVersion: apps.example.com/v1, kind: App, metadata: {name: a}, spec: {script: a, maxInstances: 1, concurrency: 0}}`))
		require.ErrorContains(t, err, "spec.concurrency")
		asGateway := fleet.ControlPlane().ClientFor(authn.User{Name: "gateway"}) // whose role comes with the gateway's part
		handler, err := gateway.NewServer(asGateway, parts, gateway.ServerConfig{})
		require.NoError(t, err)
		go func() { _ = handler.Run(t.Context()) }() // it has no address that could fail
		require.NoError(t, handler.Ready(t.Context()))
		apply := func(script string, canary *Canary) {
			_, err := client.For(fleet.Client(), apps).CreateOrUpdate(t.Context(), "default", "shop", func(a *App) error {
				a.Spec = AppSpec{Script: script, Canary: canary, MaxInstances: 4, Concurrency: 5, IdleSeconds: 10}
				return nil
			})
			require.NoError(t, err)
		}
		awake := func() int {
			app, err := client.For(fleet.Client(), apps).Get(t.Context(), "default", "shop")
			require.NoError(t, err)
			return int(app.Status.Awake)
		}

		t.Log("instances follow the load")
		apply("one", nil)
		fleet.Advance(time.Minute)
		require.Zero(t, awake())
		require.Equal(t, map[string]int{"one": 60}, load(handler, 12, 5))
		require.Equal(t, 3, awake())
		require.Equal(t, map[string]int{"one": 40}, load(handler, 2, 20))
		require.Equal(t, 1, awake())
		fleet.Advance(time.Minute)
		require.Zero(t, awake())

		t.Log("a broken version gets no request")
		apply("broken", &Canary{Script: "broken", Percent: 50})
		require.Equal(t, map[string]int{"one": 40}, load(handler, 2, 20))

		t.Log("a canary gets its share")
		apply("one", &Canary{Script: "two", Percent: 25})
		fleet.Advance(time.Minute)
		responses := load(handler, 10, 40)
		require.Len(t, responses, 2)
		require.InDelta(t, 100, responses["two"], 55)

		t.Log("its promotion fails no request")
		during := make(chan map[string]int)
		go func() { during <- load(handler, 8, 30) }()
		time.Sleep(3010 * time.Millisecond)
		apply("two", nil)
		responses = <-during
		require.Equal(t, 240, responses["one"]+responses["two"], "%v", responses)
		require.Equal(t, map[string]int{"two": 10}, load(handler, 10, 1))

		t.Log("the route marks health checks, and minReadySeconds reaches the set")
		for path, marked := range map[string]bool{"/": false, "/healthz": true} {
			target, err := route(httptest.NewRequest(http.MethodGet, "http://shop.default.localhost"+path, nil), fleet.Client())
			require.NoError(t, err)
			require.Equal(t, marked, target.Uncounted, path)
		}
		_, err = client.For(fleet.Client(), apps).Mutate(t.Context(), "default", "shop", func(a *App) error {
			a.Spec.MinReadySeconds = 60
			return nil
		})
		require.NoError(t, err)
		agenttest.WaitFor(fleet, tracks, "default", "shop"+stable, func(t *Track) bool { return t.Spec.MinReadySeconds == 60 })
	})
}
