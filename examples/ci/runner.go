package main

import (
	"cmp"
	"strings"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
)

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
