package driver

import (
	"context"
	"time"

	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// ContainerStats implements CRI. CPU and memory are missing unless the container runs and its task is a StatsReporter.
func (r *Runtime) ContainerStats(ctx context.Context, id string) (*runtimeapi.ContainerStats, error) {
	_, c, err := r.findContainer(ctx, id)
	if err != nil {
		return nil, err
	}
	stats := &runtimeapi.ContainerStats{Attributes: proto.CloneOf(&runtimeapi.ContainerAttributes{
		Id: id, Metadata: c.Config.GetMetadata(), Labels: c.Config.GetLabels(), Annotations: c.Config.GetAnnotations(),
	})}
	t := r.task(id)
	if t == nil {
		return stats, nil
	}
	reporter, ok := t.Task.(StatsReporter)
	if !ok {
		return stats, nil
	}
	cpu, memory, err := reporter.Stats(ctx)
	if err != nil { // one task must not hide the usage of the others
		r.config.Logger.Warn("a task reported no usage", zap.String("container", id), zap.Error(err))
		return stats, nil
	}
	now := time.Now().UnixNano()
	stats.Cpu = &runtimeapi.CpuUsage{Timestamp: now, UsageCoreNanoSeconds: &runtimeapi.UInt64Value{Value: uint64(max(cpu, 0))}}
	stats.Memory = &runtimeapi.MemoryUsage{Timestamp: now, WorkingSetBytes: &runtimeapi.UInt64Value{Value: memory}, UsageBytes: &runtimeapi.UInt64Value{Value: memory}}
	return stats, nil
}

// ListContainerStats implements CRI, for running containers.
func (r *Runtime) ListContainerStats(ctx context.Context, filter *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	containers, err := r.ListContainers(ctx, &runtimeapi.ContainerFilter{
		Id: filter.GetId(), PodSandboxId: filter.GetPodSandboxId(), LabelSelector: filter.GetLabelSelector(), State: &runtimeapi.ContainerStateValue{State: running},
	})
	if err != nil {
		return nil, err
	}
	return collect(containers, func(c *runtimeapi.Container) (*runtimeapi.ContainerStats, error) { return r.ContainerStats(ctx, c.Id) })
}

// PodSandboxStats implements CRI. It reports no usage: the kubelet adds up that of the containers.
func (r *Runtime) PodSandboxStats(ctx context.Context, id string) (*runtimeapi.PodSandboxStats, error) {
	p, err := r.findPod(ctx, id)
	if err != nil {
		return nil, err
	}
	s := p.record.Load().status()
	return &runtimeapi.PodSandboxStats{Attributes: &runtimeapi.PodSandboxAttributes{Id: id, Metadata: s.Metadata, Labels: s.Labels, Annotations: s.Annotations}}, nil
}

// ListPodSandboxStats implements CRI.
func (r *Runtime) ListPodSandboxStats(ctx context.Context, filter *runtimeapi.PodSandboxStatsFilter) ([]*runtimeapi.PodSandboxStats, error) {
	sandboxes, err := r.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{Id: filter.GetId(), LabelSelector: filter.GetLabelSelector()})
	if err != nil {
		return nil, err
	}
	return collect(sandboxes, func(s *runtimeapi.PodSandbox) (*runtimeapi.PodSandboxStats, error) {
		return r.PodSandboxStats(ctx, s.Id)
	})
}

// collect calls get for each item, and omits those that have been removed since they were listed.
func collect[Item, Stats any](items []Item, get func(Item) (Stats, error)) ([]Stats, error) {
	var all []Stats
	for _, item := range items {
		stats, err := get(item)
		if err == nil {
			all = append(all, stats)
		} else if ignoreNotFound(err) != nil {
			return nil, err
		}
	}
	return all, nil
}
