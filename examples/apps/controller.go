package main

import (
	"context"

	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
)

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
			t.Spec.MaxUnavailable = new(intstr.FromInt32(0))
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
