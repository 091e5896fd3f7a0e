package main

import (
	"cmp"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
)

// runnerConfig describes a runner. On SIGTERM it finishes its jobs, hands its services over, and leaves.
func runnerConfig(r *Runner, host *container.Host) agent.Config {
	describe := func(w *Work) container.Spec { return containerOf(w, host.Endpoint != "") }
	return agent.Config{
		Kind:         runners.Kind(),
		Object:       r,
		Runners:      []agent.AnyRunner{container.Runner(host, jobs, describe), container.Runner(host, services, describe)},
		DrainTimeout: time.Hour,
		Ephemeral:    true,
	}
}

func containerOf(w *Work, containerd bool) container.Spec {
	spec := container.Spec{
		Image:   w.Spec.Image,
		Command: []string{"sh", "-ec", w.Spec.Script},
		Dir:     ".",
		Limits:  container.Limits{MemoryBytes: w.Spec.Memory.Value()},
	}
	if w.Spec.Secret != "" {
		spec.Secrets = []container.Secret{{Name: w.Spec.Secret}}
	}
	spec.Env = map[string]string{}
	if agent.Index(w) >= 0 {
		spec.Env["CI_INDEX"] = w.Labels[agent.IndexLabel]
	}
	if !containerd {
		spec.Env["CUDA_VISIBLE_DEVICES"] = strings.Join(w.Status.Devices("gpu"), ",")
		return spec
	}
	spec.Image = cmp.Or(spec.Image, "busybox:1.37")
	spec.Limits.MilliCPU, spec.Limits.Processes = 1000*cmp.Or(w.Spec.CPUs, 1), 1000
	spec.Limits.MemoryBytes = cmp.Or(spec.Limits.MemoryBytes, 1<<30)
	for _, id := range w.Status.Devices("gpu") {
		spec.Devices = append(spec.Devices, "nvidia.com/gpu="+id)
	}
	return spec
}
