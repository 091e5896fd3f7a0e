// Apps runs HTTP servers that scale with their requests, from zero, and can have a canary. See README.md.
package main

import (
	"context"
	"math/rand/v2"
	"net/http"
	"strings"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/runtime/process"
)

var parts = app.Parts{
	app.Agents(machines),
	app.Units(instances).WithNeeds(needs).WithSets(tracks).WithRunner(container.Runner(&container.Host{}, instances, describe)),
	controller.Define(apps, deploy).Owns(tracks).WithReadyCondition(),
	gateway.Define(instances, route).Reads(apps).ForUsers("gateway"),
	app.Role("tenant").CanEdit(apps).CanReadLogs(instances),
}

func main() {
	process.Main() // must come first: this binary also supervises the processes of instances
	server := controlplane.Config{Parts: parts, DataDir: "apps-server"}
	server.Agents = []controlplane.Agents{{UnavailableSetsWarn: true}} // a tenant's crash is no failure of the cluster
	commands := cli.New(cli.App{Name: "apps", Config: &server, Agent: &agent.Config{DataDir: "apps-agent"}, Kubeconfig: "kubeconfig"})
	cli.Main(commands.Root)
}

// The suffixes in the names of an app's sets.
const (
	stable = "-stable"
	canary = "-canary"
)

// deploy keeps a set for each version of an app.
func deploy(ctx context.Context, c client.Client, app *App) (controller.Result, error) {
	var status AppStatus
	scripts := map[string]string{stable: app.Spec.Script, canary: ""}
	if app.Spec.Canary != nil {
		scripts[canary] = app.Spec.Canary.Script
	}
	for suffix, script := range scripts {
		track, err := client.For(c, tracks).CreateOrUpdate(ctx, app.Namespace, app.Name+suffix, func(t *Track) error {
			t.Spec.Replicas = new(int32(0)) // unlike deleting the set, this lets requests finish
			if script != "" {
				t.Spec.Replicas = new(app.Spec.MaxInstances) // they sleep until requests wake them
				t.Spec.Template.Spec = InstanceSpec{Script: script, IdleSeconds: app.Spec.IdleSeconds}
			}
			t.Spec.MaxUnavailable, t.Spec.MinReadySeconds = new(intstr.FromInt32(0)), app.Spec.MinReadySeconds
			return controller.Own(app, t, apps.Kind())
		})
		if err != nil {
			return controller.Result{}, err
		}
		status.Awake += track.Status.ReadyReplicas
		if suffix == canary && agent.RolledOut(track) {
			status.Canary = script
		}
	}
	app.Status = status
	return controller.Result{}, nil
}

// route serves each app at APP.NAMESPACE.DOMAIN. It reads from the gateway's cache, so it needs no request to the API.
func route(r *http.Request, c client.Client) (gateway.Target, error) {
	name, rest, _ := strings.Cut(strings.ToLower(r.Host), ".")
	namespace, _, _ := strings.Cut(rest, ".")
	app, err := client.For(c, apps).Get(r.Context(), namespace, name, client.Cached())
	if err != nil {
		return gateway.Target{}, err
	}
	set := name + stable
	if trial := app.Spec.Canary; trial != nil && trial.Script == app.Status.Canary && rand.Int32N(100) < trial.Percent {
		set = name + canary
	}
	isCheck := r.URL.Path == "/healthz" // its successes must not hide the failures of users
	return gateway.Target{Namespace: namespace, Set: set, Port: "http", Concurrency: int(app.Spec.Concurrency), Uncounted: isCheck}, nil
}
