package container

import (
	"context"
	"errors"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Measure implements agentapi.Meter.
func (e *engine) Measure(ctx context.Context) (map[string]agentapi.Measurement, error) {
	if !rungroup.IsClosed(e.connected) {
		return nil, errors.New("the runtime is unavailable")
	}
	all, err := e.rt.ListContainerStats(ctx, &runtimeapi.ContainerStatsFilter{LabelSelector: e.labels("")})
	if err != nil {
		return nil, err
	}
	byRun := map[string]agentapi.Measurement{}
	for _, stats := range all {
		id := stats.GetAttributes().GetLabels()[runLabel]
		r, ok := e.runs.Load(id)
		if !ok {
			continue
		}
		var m agentapi.Measurement
		if cpu := stats.GetCpu().GetUsageCoreNanoSeconds(); cpu != nil {
			m.CPU = new(r.(*run).raiseCPU(cpu.Value))
		}
		if memory := stats.GetMemory().GetWorkingSetBytes(); memory != nil {
			m.MemoryBytes = &memory.Value
		}
		if layer := stats.GetWritableLayer().GetUsedBytes(); layer != nil && e.can.Images { // a process has no layer
			m.LayerBytes = &layer.Value
		}
		byRun[id] = m
	}
	return byRun, nil
}

// raiseCPU returns the highest CPU time that was measured. A sum over processes falls when an orphan exits, and rate() would treat that as
// a restart and count all of the rest again.
func (r *run) raiseCPU(nanoseconds uint64) time.Duration {
	for {
		known := r.cpu.Load()
		if raised := max(known, nanoseconds); r.cpu.CompareAndSwap(known, raised) {
			return time.Duration(raised)
		}
	}
}
