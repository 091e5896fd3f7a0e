package main

import (
	"cmp"
	"flag"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/cron"
)

// Runner is a machine that runs jobs and services. Its status is its capacity.
type Runner = kind.Object[RunnerSpec, RunnerStatus]

// RunnerSpec is the administrator's.
type RunnerSpec struct {
	Drain      bool   `json:"drain,omitempty"`      // take no new work
	BrokenGPUs string `json:"brokenGPUs,omitempty"` // IDs that no new work gets, such as "0,2"
}

// RunnerStatus is what a runner reports when it starts.
type RunnerStatus struct {
	CPUs int64 `json:"cpus"`
	GPUs int64 `json:"gpus"`
}

// Work is a Job, whose script runs to its end, or a Service, such as a cache, whose script is kept running.
type Work = kind.Object[WorkSpec, agent.UnitStatus]

// WorkSpec describes a Job or a Service.
type WorkSpec struct {
	Script   string `json:"script" minLength:"1"`
	CPUs     int64  `json:"cpus,omitempty"`
	GPUs     int64  `json:"gpus,omitempty"`
	Priority int32  `json:"priority,omitempty"`
	Secret   string `json:"secret,omitempty"` // its keys become environment variables
	Once     bool   `json:"once,omitempty"`   // fail instead of starting a second time, as a deployment should
	Cancel   bool   `json:"cancel,omitempty"`

	Image   string            `json:"image,omitempty"` // for runners with containerd
	Memory  resource.Quantity `json:"memory,omitzero"`
	Timeout metav1.Duration   `json:"timeout,omitzero"`
	Retries int32             `json:"retries,omitempty"`

	Artifacts bool `json:"artifacts,omitempty"` // get a token for the team's files; see artifacts.yaml
}

var (
	runners  = kind.Must(kind.Define[RunnerSpec, RunnerStatus]("ci.example.com/v1", "Runner")).ClusterScoped()
	jobs     = kind.Must(kind.Define[WorkSpec, agent.UnitStatus]("ci.example.com/v1", "Job"))
	services = kind.Must(kind.Define[WorkSpec, agent.UnitStatus]("ci.example.com/v1", "Service"))

	arrays    = kind.Must(agent.DefineSet[WorkSpec](jobs.Kind(), "Array"))
	schedules = kind.Must(cron.Define[ScheduleSpec]("ci.example.com/v1", "Schedule"))
)

func flags(f *flag.FlagSet, r *Runner) {
	f.Int64Var(&r.Status.CPUs, "cpus", 2, "CPUs to offer")
	f.Int64Var(&r.Status.GPUs, "gpus", 0, "GPUs to offer")
}

func offer(r *Runner) agent.Offer {
	var gpus []string
	broken := strings.Fields(strings.ReplaceAll(r.Spec.BrokenGPUs, ",", " "))
	for i := range min(r.Status.GPUs, 1024) {
		if id := strconv.FormatInt(i, 10); !slices.Contains(broken, id) {
			gpus = append(gpus, id)
		}
	}
	return agent.Offer{
		Resources:     agent.Resources{"cpu": r.Status.CPUs},
		Devices:       map[string][]string{"gpu": gpus},
		Unschedulable: r.Spec.Drain,
	}
}

func jobNeeds(w *Work) agent.Needs {
	needs := agent.Needs{
		Resources: agent.Resources{"cpu": cmp.Or(w.Spec.CPUs, 1), "gpu": w.Spec.GPUs},
		Priority:  w.Spec.Priority,
		Secrets:   []string{w.Spec.Secret},
		Canceled:  w.Spec.Cancel,
		Timeout:   w.Spec.Timeout.Duration,
		Retry:     agent.Retry{Limit: w.Spec.Retries},
	}
	if w.Spec.Once {
		needs.Policy = agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}
	}
	if w.Spec.Artifacts {
		needs.Tokens = []string{"artifacts"}
	}
	return needs
}

func serviceNeeds(w *Work) agent.Needs {
	needs := jobNeeds(w)
	needs.Policy.Restart = agent.Always
	return needs
}
