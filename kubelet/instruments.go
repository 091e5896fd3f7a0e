package kubelet

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// instruments are the metrics that the kubelet accumulates, with upstream's names, labels and buckets. Only the probe metrics have labels
// that name a pod, and they are deleted with it. The methods do nothing on nil.
type instruments struct {
	registry, probeRegistry *prometheus.Registry

	operations, operationErrors, terminated, probes *prometheus.CounterVec
	operationSeconds, workerSeconds, cgroupSeconds  *prometheus.HistogramVec
	storageSeconds, probeSeconds                    *prometheus.HistogramVec
	startSeconds, relistSeconds, relistInterval     prometheus.Histogram
	lastRelist                                      atomic.Pointer[time.Time] // when the last one began
}

func newInstruments() *instruments {
	m := &instruments{registry: prometheus.NewRegistry(), probeRegistry: prometheus.NewRegistry()}
	to := promauto.With(m.registry)
	count := func(name, help string, labels ...string) *prometheus.CounterVec {
		return to.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	seconds := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return to.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, labels)
	}
	m.operations = count("kubelet_runtime_operations_total", "Number of calls to the container runtime.", "operation_type")
	m.operationErrors = count("kubelet_runtime_operations_errors_total", "Number of failed calls to the container runtime.", "operation_type")
	m.operationSeconds = seconds("kubelet_runtime_operations_duration_seconds", "Latency of calls to the container runtime.",
		prometheus.ExponentialBuckets(.005, 2.5, 14), "operation_type")
	m.terminated = count("kubelet_terminated_containers_total", "Number of containers that terminated.", "container_type", "exit_code", "reason")
	m.workerSeconds = seconds("kubelet_pod_worker_duration_seconds", "Duration of one step of a pod's worker, such as starting a container.", nil, "operation_type")
	m.cgroupSeconds = seconds("kubelet_cgroup_manager_duration_seconds", "Duration of changes to pods' cgroups.", nil, "operation_type")
	m.storageSeconds = seconds("storage_operation_duration_seconds", "Time taken to set up or refresh all volumes of a pod.",
		[]float64{.1, .25, .5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600}, "operation_name", "status")
	m.startSeconds = to.NewHistogram(prometheus.HistogramOpts{
		Name: "kubelet_pod_start_duration_seconds", Help: "Time from when the kubelet first sees a pod until it is no longer pending.",
		Buckets: []float64{0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600},
	})
	m.relistSeconds = to.NewHistogram(prometheus.HistogramOpts{Name: "kubelet_pleg_relist_duration_seconds", Help: "Time taken to list the runtime's pods."})
	m.relistInterval = to.NewHistogram(prometheus.HistogramOpts{Name: "kubelet_pleg_relist_interval_seconds", Help: "Time between two lists of the runtime's pods."})

	to = promauto.With(m.probeRegistry)
	m.probes = count("prober_probe_total", "Number of probes of a container, by result.", "probe_type", "result", "container", "pod", "namespace", "pod_uid")
	m.probeSeconds = seconds("prober_probe_duration_seconds", "Duration of a container's probes.", nil, "probe_type", "container", "pod", "namespace")
	return m
}

// relisted records a list of the runtime that began at start.
func (m *instruments) relisted(start time.Time) {
	if m == nil {
		return
	}
	m.relistSeconds.Observe(time.Since(start).Seconds())
	if last := m.lastRelist.Swap(&start); last != nil {
		m.relistInterval.Observe(start.Sub(*last).Seconds())
	}
}

// stepped records a step of a pod's worker.
func (m *instruments) stepped(v podstate.Verb, start time.Time) {
	if m == nil {
		return
	}
	operation := "kill"
	switch v {
	case podstate.ActRunSandbox:
		operation = "create"
	case podstate.ActVolumes, podstate.ActStart:
		operation = "sync"
	case podstate.ActResize, podstate.ActReport:
		operation = "update"
	default:
	}
	m.workerSeconds.WithLabelValues(operation).Observe(time.Since(start).Seconds())
}

// mounted records the setup of a pod's volumes.
func (m *instruments) mounted(start time.Time, err error) {
	if m == nil {
		return
	}
	status := "success"
	if err != nil {
		status = "fail-unknown"
	}
	m.storageSeconds.WithLabelValues("volume_mount", status).Observe(time.Since(start).Seconds())
}

// cgroupChanged records an operation on a pod's cgroup: create, update or destroy.
func (m *instruments) cgroupChanged(operation string, start time.Time) {
	if m != nil {
		m.cgroupSeconds.WithLabelValues(operation).Observe(time.Since(start).Seconds())
	}
}

// statusChanged records the changes in the status of a pod that the kubelet first saw at seen.
func (m *instruments) statusChanged(seen time.Time, before, now *corev1.PodStatus) {
	if m == nil {
		return
	}
	pending := before.Phase == "" || before.Phase == corev1.PodPending
	if pending && (now.Phase == corev1.PodRunning || now.Phase == corev1.PodSucceeded) {
		m.startSeconds.Observe(time.Since(seen).Seconds())
	}
	count := func(containerType string, statuses []corev1.ContainerStatus) {
		for i := range statuses {
			known := map[string]bool{}
			for _, t := range terminations(podstate.StatusOf(before, statuses[i].Name)) {
				known[t.ContainerID] = true
			}
			for _, t := range terminations(&statuses[i]) {
				if !known[t.ContainerID] {
					known[t.ContainerID] = true
					m.terminated.WithLabelValues(containerType, strconv.Itoa(int(t.ExitCode)), t.Reason).Inc()
				}
			}
		}
	}
	count("container", now.ContainerStatuses)
	count("init_container", now.InitContainerStatuses)
	count("ephemeral_container", now.EphemeralContainerStatuses)
}

// terminations returns the terminated instances that a status reports. One that is restarted at once shows only as the last state.
func terminations(c *corev1.ContainerStatus) (out []*corev1.ContainerStateTerminated) {
	if c == nil {
		return nil
	}
	for _, t := range []*corev1.ContainerStateTerminated{c.LastTerminationState.Terminated, c.State.Terminated} {
		if t != nil {
			out = append(out, t)
		}
	}
	return out
}

// probed records one probe; err means that it had no result.
func (m *instruments) probed(pod *corev1.Pod, container, probeType string, start time.Time, ok bool, err error) {
	if m == nil {
		return
	}
	result := "failed"
	if err != nil {
		result = "unknown"
	} else if ok {
		result = "successful"
	}
	m.probes.WithLabelValues(probeType, result, container, pod.Name, pod.Namespace, string(pod.UID)).Inc()
	m.probeSeconds.WithLabelValues(probeType, container, pod.Name, pod.Namespace).Observe(time.Since(start).Seconds())
}

// forget deletes the series of a pod whose probes have ended.
func (m *instruments) forget(pod *corev1.Pod) {
	if m != nil && m.probes.DeletePartialMatch(prometheus.Labels{"pod_uid": string(pod.UID)}) > 0 {
		m.probeSeconds.DeletePartialMatch(prometheus.Labels{"pod": pod.Name, "namespace": pod.Namespace})
	}
}
