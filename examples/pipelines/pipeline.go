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

// pipelineController calls advance whenever a Pipeline or one of its Jobs changes, and writes the status that it has set.
var pipelineController = controller.Define(pipelines, advance).Owns(jobs)

// advance creates the Job of the first step that has not succeeded.
func advance(ctx context.Context, c client.Client, pipeline *Pipeline) (controller.Result, error) {
	for i, step := range pipeline.Spec.Steps {
		name := fmt.Sprintf("%s-%d", pipeline.Name, i+1)
		job, err := client.For(c, jobs).CreateOrUpdate(ctx, pipeline.Namespace, name, func(job *Job) error {
			job.Spec = step
			return controller.Own(pipeline, job, pipelines.Kind()) // so it is deleted with the Pipeline
		})
		if err != nil {
			return controller.Result{}, err // retried with exponential backoff
		}
		if job.Status.Phase != agent.Succeeded {
			pipeline.Status.Phase = job.Status.Phase
			return controller.Result{Message: name + " has not succeeded"}, nil // for the command explain
		}
	}
	pipeline.Status.Phase = agent.Succeeded
	return controller.Result{}, nil
}
