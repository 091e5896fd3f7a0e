package main

import (
	"context"
	"fmt"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

type PipelineSpec struct {
	Steps []JobSpec `json:"steps"`
}

type PipelineStatus struct {
	Phase agent.Phase `json:"phase,omitempty"`
}

type Pipeline = kind.Object[PipelineSpec, PipelineStatus]

var pipelines = kind.Must(kind.Define[PipelineSpec, PipelineStatus]("example.com/v1", "Pipeline"))

// addPipelines registers a controller that is called whenever a Pipeline or one of its Jobs changes.
func addPipelines(m *controller.Manager) error {
	cache := controller.InformerFor(m, pipelines)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		pipeline, ok := cache.Get(key.Namespace, key.Name)
		if !ok || pipeline.DeletionTimestamp != nil {
			return controller.Result{}, nil // the garbage collector deletes its Jobs
		}
		phase, err := advance(ctx, m.Client(), pipeline)
		if err != nil {
			return controller.Result{}, err // retried with exponential backoff
		}
		return controller.Result{}, controller.WriteStatus(ctx, m.Client(), pipelines, pipeline, func(p *Pipeline) {
			p.Status.Phase = phase
		})
	}
	_, err := controller.New(m, "pipelines", controller.ReconcilerFunc(reconcile), controller.Config{},
		controller.For(pipelines), controller.Owns(jobs, pipelines))
	return err
}

// advance creates the Job of the first step that has not succeeded, and returns its phase.
func advance(ctx context.Context, c client.Client, pipeline *Pipeline) (agent.Phase, error) {
	for i, step := range pipeline.Spec.Steps {
		name := fmt.Sprintf("%s-%d", pipeline.Name, i+1)
		job, err := client.For(c, jobs).CreateOrUpdate(ctx, pipeline.Namespace, name, func(job *Job) error {
			job.Spec = step
			return controller.Own(pipeline, job, pipelines.Kind())
		})
		if err != nil {
			return "", err
		}
		if job.Status.Phase != agent.Succeeded {
			return job.Status.Phase, nil
		}
	}
	return agent.Succeeded, nil
}
