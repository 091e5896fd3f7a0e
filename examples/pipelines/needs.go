package main

import (
	"flag"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type WorkerStatus struct {
	CPUs int64 `json:"cpus"`
}

type Worker = kind.Object[struct{}, WorkerStatus]

func flags(f *flag.FlagSet, worker *Worker) {
	f.Int64Var(&worker.Status.CPUs, "cpus", 4, "how many CPUs this machine offers")
}

func offer(worker *Worker) agent.Offer {
	return agent.Offer{Resources: agent.Resources{"cpu": worker.Status.CPUs}}
}

func needs(job *Job) agent.Needs {
	return agent.Needs{Resources: agent.Resources{"cpu": job.Spec.CPUs}}
}
