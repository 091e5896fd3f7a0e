package kubelet

import (
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// kubeletVersion is the version of Kubernetes that the kubelet reports.
const kubeletVersion = "v1.37.2+keelson"

// samples are the metrics of one scrape. The objects that they describe come and go, so no samples are kept.
type samples []prometheus.Metric

// Describe implements prometheus.Collector. It sends no descriptors, which makes the collector unchecked.
func (samples) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (s samples) Collect(ch chan<- prometheus.Metric) {
	for _, m := range s {
		ch <- m
	}
}

// family is a metric with labels.
type family struct {
	desc  *prometheus.Desc
	value prometheus.ValueType
}

func counter(name, help string, labels ...string) family {
	return family{prometheus.NewDesc(name, help, labels, nil), prometheus.CounterValue}
}

func gauge(name, help string, labels ...string) family {
	return family{prometheus.NewDesc(name, help, labels, nil), prometheus.GaugeValue}
}

// add adds a sample that was taken at the given time. The zero time means now.
func (s *samples) add(f family, at metav1.Time, value float64, labels ...string) {
	m := prometheus.MustNewConstMetric(f.desc, f.value, value, labels...)
	if !at.IsZero() {
		m = prometheus.NewMetricWithTimestamp(at.Time, m)
	}
	*s = append(*s, m)
}

// some adds a sample if its value is known.
func (s *samples) some(f family, at metav1.Time, value *uint64, unit float64, labels ...string) {
	if value != nil {
		s.add(f, at, float64(*value)/unit, labels...)
	}
}

const nanoseconds = float64(time.Second)

func expose(w http.ResponseWriter, r *http.Request, now samples, others ...prometheus.Gatherer) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(now)
	promhttp.HandlerFor(append(prometheus.Gatherers{registry}, others...), promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
}

// serveResourceMetrics serves the metrics that metrics-server reads, with upstream's names, labels and units.
func (k *Kubelet) serveResourceMetrics(w http.ResponseWriter, r *http.Request) {
	all, err := k.summarize(r.Context())
	var out samples
	failed := 0.0
	if err != nil {
		failed, all = 1, &summary{}
	}
	out.add(gauge("resource_scrape_error", "1 if there was an error while getting container metrics, 0 otherwise"), metav1.Time{}, failed)
	if c := all.Node.CPU; c != nil {
		out.some(counter("node_cpu_usage_seconds_total", "CPU time that the node has used, in core-seconds"), c.Time,
			c.UsageCoreNanoSeconds, nanoseconds)
	}
	if m := all.Node.Memory; m != nil {
		out.some(gauge("node_memory_working_set_bytes", "Working set of the node"), m.Time, m.WorkingSetBytes, 1)
	}
	started := gauge("container_start_time_seconds", "When the container started, in seconds since 1970", "container", "pod", "namespace")
	cpu := counter("container_cpu_usage_seconds_total", "CPU time that the container has used, in core-seconds", "container", "pod",
		"namespace")
	memory := gauge("container_memory_working_set_bytes", "Working set of the container", "container", "pod", "namespace")
	podCPU := counter("pod_cpu_usage_seconds_total", "CPU time that the pod has used, in core-seconds", "pod", "namespace")
	podMemory := gauge("pod_memory_working_set_bytes", "Working set of the pod", "pod", "namespace")
	for i := range all.Pods {
		p := &all.Pods[i]
		for _, c := range p.Containers {
			labels := []string{c.Name, p.PodRef.Name, p.PodRef.Namespace}
			out.add(started, metav1.Time{}, float64(c.StartTime.UnixNano())/nanoseconds, labels...)
			if c.CPU != nil {
				out.some(cpu, c.CPU.Time, c.CPU.UsageCoreNanoSeconds, nanoseconds, labels...)
			}
			if c.Memory != nil {
				out.some(memory, c.Memory.Time, c.Memory.WorkingSetBytes, 1, labels...)
			}
		}
		if p.CPU != nil {
			out.some(podCPU, p.CPU.Time, p.CPU.UsageCoreNanoSeconds, nanoseconds, p.PodRef.Name, p.PodRef.Namespace)
		}
		if p.Memory != nil {
			out.some(podMemory, p.Memory.Time, p.Memory.WorkingSetBytes, 1, p.PodRef.Name, p.PodRef.Namespace)
		}
	}
	expose(w, r, out)
}

// serveContainerMetrics serves the cAdvisor metrics of an upstream kubelet, from the runtime's statistics. A series without a container
// describes the whole pod.
func (k *Kubelet) serveContainerMetrics(w http.ResponseWriter, r *http.Request) {
	all, err := k.summarize(r.Context())
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	of := []string{"container", "id", "image", "name", "namespace", "pod"}
	with := func(more string) []string { return append([]string{more}, of...) }
	cpu := counter("container_cpu_usage_seconds_total", "CPU time used, in core-seconds", with("cpu")...)
	working := gauge("container_memory_working_set_bytes", "Working set: memory that cannot easily be reclaimed", of...)
	usage := gauge("container_memory_usage_bytes", "Memory in use, caches included", of...)
	rss := gauge("container_memory_rss", "Anonymous memory", of...)
	faults := counter("container_memory_failures_total", "Page faults", append([]string{"failure_type", "scope"}, of...)...)
	written := gauge("container_fs_usage_bytes", "Bytes that the container has written to its file system", with("device")...)
	inodes := gauge("container_fs_inodes_total", "Files that the container has in its file system", with("device")...)
	started := gauge("container_start_time_seconds", "When the container started, in seconds since 1970", of...)
	memoryLimit := gauge("container_spec_memory_limit_bytes", "Memory limit; 0 means none", of...)
	quota := gauge("container_spec_cpu_quota", "CPU time that the container may use in each period, in microseconds", of...)
	period := gauge("container_spec_cpu_period", "The period of the quota, in microseconds", of...)
	kernel, pids := newKernelFamilies(of), k.pidsOf(r.Context(), all)
	var out samples
	use := func(c *cpuStats, m *memoryStats, labels []string) {
		if c != nil {
			out.some(cpu, c.Time, c.UsageCoreNanoSeconds, nanoseconds, append([]string{"total"}, labels...)...)
		}
		if m != nil {
			out.some(working, m.Time, m.WorkingSetBytes, 1, labels...)
			out.some(usage, m.Time, m.UsageBytes, 1, labels...)
			out.some(rss, m.Time, m.RSSBytes, 1, labels...)
			out.some(faults, m.Time, m.PageFaults, 1, append([]string{"pgfault", "container"}, labels...)...)
			out.some(faults, m.Time, m.MajorPageFaults, 1, append([]string{"pgmajfault", "container"}, labels...)...)
		}
	}
	for i := range all.Pods {
		p := &all.Pods[i]
		whole := []string{"", "/pod" + p.PodRef.UID, "", "", p.PodRef.Namespace, p.PodRef.Name}
		use(p.CPU, p.Memory, whole)
		counted := false // the pod's network, which its containers share
		for _, c := range p.Containers {
			labels := []string{c.Name, "/pod" + p.PodRef.UID + "/" + c.id, c.image, c.id, p.PodRef.Namespace, p.PodRef.Name}
			use(c.CPU, c.Memory, labels)
			if stats, ok := kernelStatsOf(k.files, pids[c.id], c.id); ok {
				stats.addContainer(&out, kernel, labels)
				if !counted && !p.pod.Spec.HostNetwork {
					stats.addNetwork(&out, kernel, whole)
					counted = true
				}
			}
			if c.Rootfs != nil {
				out.some(written, c.Rootfs.Time, c.Rootfs.UsedBytes, 1, append([]string{""}, labels...)...)
				out.some(inodes, c.Rootfs.Time, c.Rootfs.InodesUsed, 1, append([]string{""}, labels...)...)
			}
			out.add(started, metav1.Time{}, float64(c.StartTime.Unix()), labels...)
			if spec := podstate.ContainerNamed(p.pod, c.Name); spec != nil {
				out.add(memoryLimit, metav1.Time{}, float64(spec.Resources.Limits.Memory().Value()), labels...)
				if limit, ok := spec.Resources.Limits[corev1.ResourceCPU]; ok {
					out.add(quota, metav1.Time{}, float64(limit.MilliValue()*cpuPeriodMicro/1000), labels...)
					out.add(period, metav1.Time{}, cpuPeriodMicro, labels...)
				}
			}
		}
		if n := p.Network; n != nil && !counted {
			for _, one := range n.Interfaces {
				for column, value := range map[int]*uint64{columnRxBytes: one.RxBytes, columnRxErrors: one.RxErrors, columnTxBytes: one.TxBytes, columnTxErrors: one.TxErrors} {
					out.some(kernel.network[column], n.Time, value, 1, slices.Concat(whole, []string{one.Name})...)
				}
			}
		}
	}
	k.oomKills.addMetrics(&out, of)
	capacity := k.capacity
	out.add(gauge("machine_cpu_cores", "Number of CPUs of the machine"), metav1.Time{}, float64(capacity.Cpu().MilliValue())/1000)
	out.add(gauge("machine_memory_bytes", "Memory of the machine"), metav1.Time{}, float64(capacity.Memory().Value()))
	expose(w, r, out)
}

// serveMetrics serves the metrics of the kubelet itself.
func (k *Kubelet) serveMetrics(w http.ResponseWriter, r *http.Request) {
	var out samples
	out.add(gauge("kubelet_node_name", "The node's name; always 1", "node"), metav1.Time{}, 1, k.config.NodeName)
	states := map[string]int{"created": 0, "running": 0, "exited": 0, "unknown": 0}
	names := map[podstate.ContainerState]string{
		podstate.StateCreated: "created", podstate.StateRunning: "running", podstate.StateExited: "exited",
		podstate.StateUnknown: "unknown",
	}
	pods, wanted, mounted := 0, 0, 0
	var using []podStats
	for _, worker := range k.all() {
		pod, seen, _ := worker.snapshot()
		using = append(using, podStats{pod: pod})
		o := podstate.Observed{Sandboxes: seen.sandboxes}
		if o.Current() != nil {
			pods++
			mounted += len(pod.Spec.Volumes) // a sandbox is created once all are mounted
		}
		if o.Current() != nil || (pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed) {
			wanted += len(pod.Spec.Volumes)
		}
		for i := range seen.containers {
			states[names[seen.containers[i].State]]++
		}
	}
	out.add(gauge("kubelet_running_pods", "Pods that have a running sandbox"), metav1.Time{}, float64(pods))
	containers := gauge("kubelet_running_containers", "Containers by their state", "container_state")
	for state, n := range states {
		out.add(containers, metav1.Time{}, float64(n), state)
	}
	evictions := counter("kubelet_evictions", "Pods evicted under node pressure, by eviction signal", "eviction_signal")
	for signal, n := range k.pressure.evicted() {
		out.add(evictions, metav1.Time{}, float64(n), signal)
	}
	k.addVolumes(r.Context(), using)
	volumes := gauge("volume_manager_total_volumes", "Volumes that the node's pods need, and those of pods with a sandbox", "state")
	out.add(volumes, metav1.Time{}, float64(wanted), "desired_state_of_world")
	out.add(volumes, metav1.Time{}, float64(mounted), "actual_state_of_world")
	version := strings.Split(strings.TrimPrefix(kubeletVersion, "v"), ".")
	out.add(gauge("kubernetes_build_info", "Always 1; the labels hold the kubelet's version", "major", "minor", "git_version", "go_version", "platform"),
		metav1.Time{}, 1, version[0], version[1], kubeletVersion, runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH)
	process := prometheus.NewRegistry()
	process.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	others := []prometheus.Gatherer{k.metrics.registry, process}
	if k.config.ExtraMetrics != nil {
		others = append(others, k.config.ExtraMetrics)
	}
	expose(w, r, append(out, volumeSamples(using)...), others...)
}

// serveProbeMetrics serves /metrics/probes.
func (k *Kubelet) serveProbeMetrics(w http.ResponseWriter, r *http.Request) {
	expose(w, r, nil, k.metrics.probeRegistry)
}
