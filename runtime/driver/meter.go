package driver

import (
	"context"
	"math"
	"sync"
	"time"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// sampleInterval is how often a metered task is asked for its usage, and how long it has to respond.
const sampleInterval = time.Second

// usage holds the highest values that a task has reported.
type usage struct {
	CPU        time.Duration `json:"cpu,omitempty"`
	PeakMemory int64         `json:"peakMemory,omitempty"`
}

// meter samples the usage of a task. The zero value reports none.
type meter struct {
	reporter StatsReporter

	mu   sync.Mutex
	most usage
}

// ContainerUsage implements runtime.Meter, for a task that is a [StatsReporter] in a sandbox with runtime.MeterAnnotation. The task is
// asked every second, and once more after Wait has returned, when an error is ignored.
func (r *Runtime) ContainerUsage(ctx context.Context, id string) (cpu time.Duration, peakMemoryBytes int64, err error) {
	t := r.task(id) // first: a task is forgotten after its usage is recorded
	_, c, err := r.findContainer(ctx, id)
	if err != nil {
		return 0, 0, err
	}
	used := c.Usage
	if t != nil && c.State == running {
		used = t.meter.sample(ctx)
	}
	return used.CPU, used.PeakMemory, nil
}

func (m *meter) attach(record *podRecord, t Task) {
	if record.Config.Annotations[kruntime.MeterAnnotation] == "true" {
		m.reporter, _ = t.(StatsReporter)
	}
}

// run samples until ctx is canceled.
func (m *meter) run(ctx context.Context) {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		m.sample(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (m *meter) sample(ctx context.Context) usage {
	if m.reporter == nil {
		return usage{}
	}
	ctx, cancel := context.WithTimeout(ctx, sampleInterval)
	defer cancel()
	cpu, memory, err := m.reporter.Stats(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.most = usage{CPU: max(m.most.CPU, cpu), PeakMemory: max(m.most.PeakMemory, int64(min(memory, math.MaxInt64)))}
	}
	return m.most
}
