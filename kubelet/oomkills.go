package kubelet

import (
	"context"
	"encoding/json"
	"maps"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// oomKillsFile has the counts that were reported, by container ID, so that a restart does not repeat their events.
const oomKillsFile = "oom-kills.json"

// oomWatcher reports the processes that the kernel kills for lack of memory, whether or not their container survives.
type oomWatcher struct {
	kubelet *Kubelet
	cgroups bool          // the runtime's containers may have cgroups
	wake    chan struct{} // a worker has observed its containers, or has exited

	series atomic.Pointer[[]oomSeries] // for scrapes

	// Only run uses these.
	containers map[string]*oomContainer // by ID
	saved      map[string]int64         // the content of oomKillsFile at startup
	started    time.Time
}

type oomContainer struct {
	cgroupinfo.OOMCounter
	labels   []string
	finished bool
}

type oomSeries struct {
	labels []string
	kills  int64
}

func (o *oomWatcher) run(ctx context.Context) {
	o.started = time.Now()
	if data, err := o.kubelet.root.ReadFile(oomKillsFile); err == nil {
		_ = json.Unmarshal(data, &o.saved) // a corrupt file only repeats events
	}
	var tick <-chan time.Time // nil while there is nothing to poll
	for {
		poll := false
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		case <-tick:
			poll, tick = true, nil
		}
		if running := o.update(ctx, poll); running && tick == nil {
			tick = time.After(cgroupinfo.OOMInterval)
		}
	}
}

// update counts the kills in exited containers and, if poll is set, in running ones. It reports whether any container needs further polls.
func (o *oomWatcher) update(ctx context.Context, poll bool) (running bool) {
	containers, killed := map[string]*oomContainer{}, false
	var series []oomSeries
	for _, w := range o.kubelet.all() {
		pod, seen, _ := w.snapshot()
		for i := range seen.containers {
			state := &seen.containers[i]
			c := o.containerFor(pod, state)
			containers[state.ID] = c
			var added int64
			switch {
			case state.State == podstate.StateExited && !c.finished:
				added, c.finished = c.Finish(ctx, state.Reason), true
			case state.State == podstate.StateRunning && o.cgroups:
				if poll {
					added = c.Poll(ctx)
				}
				running = running || c.Countable()
			}
			if added > 0 {
				killed = true
				o.kubelet.event(pod, corev1.EventTypeWarning, cgroupinfo.OOMReason,
					"The kernel has killed a process of container %s for lack of memory", state.Name)
			}
			if counted := o.cgroups && c.Countable(); c.Kills > 0 || (counted && !c.finished) {
				series = append(series, oomSeries{labels: c.labels, kills: c.Kills})
			}
		}
	}
	o.containers = containers
	o.series.Store(&series)
	if killed {
		o.save()
	}
	return running
}

func (o *oomWatcher) containerFor(pod *corev1.Pod, state *podstate.Container) *oomContainer {
	if c, known := o.containers[state.ID]; known {
		return c
	}
	k, id := o.kubelet, state.ID
	info := func(ctx context.Context) (map[string]string, error) {
		if !o.cgroups {
			return nil, nil
		}
		ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
		defer cancel()
		status, err := k.runtime.ContainerStatus(ctx, id, true)
		return status.GetInfo(), err
	}
	return &oomContainer{
		OOMCounter: cgroupinfo.OOMCounter{Files: k.files, ID: id, Info: info, Kills: o.saved[id]},
		labels:     []string{state.Name, "/pod" + string(pod.UID) + "/" + id, state.Image, id, pod.Namespace, pod.Name},
	}
}

func (o *oomWatcher) save() {
	counts := map[string]int64{}
	if time.Since(o.started) < time.Hour { // other pods may have no workers yet
		maps.Copy(counts, o.saved)
	}
	for id, c := range o.containers {
		if c.Kills > 0 {
			counts[id] = c.Kills
		}
	}
	data, _ := json.Marshal(counts) // a map of numbers always encodes
	if err := files.Replace(o.kubelet.root, oomKillsFile, data, 0o600); err != nil {
		o.kubelet.logger.Warn("cannot record the OOM kills; a restart will repeat their events", zap.Error(err))
	}
}

// addMetrics adds the counts. A container that has had a kill keeps its series for as long as its pod's status has it.
func (o *oomWatcher) addMetrics(out *samples, labels []string) {
	family := counter("container_oom_events_total", "Processes that the kernel has killed for lack of memory", labels...)
	if series := o.series.Load(); series != nil {
		for _, s := range *series {
			out.add(family, metav1.Time{}, float64(s.kills), s.labels...)
		}
	}
}
