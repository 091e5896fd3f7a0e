package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
)

const namespace, setName = "default", "app"

type (
	appSpec struct {
		Version int   `json:"version"`
		Fault   fault `json:"fault,omitempty"`
	}
	app = kind.Object[appSpec, agent.UnitStatus]
)

var (
	machines = kind.Must(kind.Define[struct{}, struct{}]("bench.keelson.dev/v1", "Machine")).ClusterScoped()
	apps     = kind.Must(kind.Define[appSpec, agent.UnitStatus]("bench.keelson.dev/v1", "App"))
	appSets  = kind.Must(agent.DefineSet[appSpec](apps.Kind(), "AppSet"))

	parts = keelsonapp.Parts{
		keelsonapp.Agents(machines), keelsonapp.Units(apps).WithNeeds(needs).WithSets(appSets), gateway.Define(apps, routeByHost),
	}
)

func needs(*app) agent.Needs { return agent.Needs{Ports: []agent.Port{{Name: "http"}}} }

func routeByHost(r *http.Request, _ client.Client) (gateway.Target, error) {
	return gateway.Target{Namespace: namespace, Set: r.Host, Port: "http", HTTP2: r.ProtoMajor == 2}, nil
}

// placement identifies a unit on its agent.
func placement(a *app) string { return a.Name + "@" + a.Status.Agent }

func (c *Child) runApp(_ context.Context, t *agent.Task[*app]) error {
	listener, err := t.Listen("http")
	if err != nil {
		return err
	}
	mux := appHandler(placement(t.Unit))
	probed{injector: &c.injector, unit: t.Unit}.register(mux)
	server := &http.Server{Handler: mux, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server.Serve(listener)
}

func appHandler(unit string) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/work/{duration}", serveWork)
	mux.HandleFunc("/stream", func(w http.ResponseWriter, _ *http.Request) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nUnit: %s\r\n\r\n", unit)
		_, _ = io.Copy(conn, buffered) // the user reports a failure
	})
	return mux
}

// serveWork responds with the request's method and body after a while.
func serveWork(w http.ResponseWriter, r *http.Request) {
	work, durationErr := time.ParseDuration(r.PathValue("duration"))
	body, err := io.ReadAll(r.Body)
	if durationErr != nil || err != nil {
		http.Error(w, "the request is incomplete", http.StatusBadRequest)
		return
	}
	time.Sleep(work)
	if r.URL.Query().Has("close") {
		w.Header().Set("Connection", "close")
	}
	fmt.Fprint(w, r.Method, string(body))
}
