package agent

import "github.com/prometheus/client_golang/prometheus"

// scrape is a collector with the result of one measurement. It describes all metrics, and collects those that were set.
type scrape struct {
	connected, healthy, diskSize, diskFree *prometheus.GaugeVec
	dataDirectories, dataBytes             *prometheus.GaugeVec
	running, runtimeError, memory, layer   *prometheus.GaugeVec
	oomKills, oomEvents, cpu               *prometheus.CounterVec

	all []prometheus.Collector
}

func newScrape() *scrape {
	s := &scrape{}
	s.connected = s.gauge("keelson_agent_connected", "1 while heartbeats are acknowledged in time.")
	s.healthy = s.gauge("keelson_agent_healthy", "1 unless the disk or the runtime keeps new units off.")
	s.diskSize = s.gauge("keelson_agent_disk_size_bytes", "Size of the file system of DataDir.")
	s.diskFree = s.gauge("keelson_agent_disk_free_bytes", "Free space in DataDir.")
	s.oomKills = s.counter("keelson_agent_oom_kills_total", "Processes of units that the kernel has killed for lack of memory.")
	s.dataDirectories = s.gauge("keelson_agent_data_directories", "Directories of lasting data, by how far their size is known.", "size")
	s.dataBytes = s.gauge("keelson_agent_data_bytes", "Disk space of lasting data, by its owner.", "resource", "namespace", "unit")
	s.running = s.gauge("keelson_agent_running_units", "Units that the agent runs.", "resource", "namespace", "tenant")

	unit := []string{"resource", "namespace", "tenant", "set", "unit"}
	s.runtimeError = s.gauge("keelson_container_scrape_error", "1 if the runtime has not reported the usage of its containers.")
	s.cpu = s.counter("keelson_container_cpu_seconds_total", "CPU time.", unit...)
	s.oomEvents = s.counter("keelson_container_oom_events_total", "Processes that the kernel has killed for lack of memory.", unit...)
	s.memory = s.gauge("keelson_container_memory_bytes", "Working set, or resident memory of processes.", unit...)
	s.layer = s.gauge("keelson_container_writable_layer_bytes", "Size of what the container has written outside of its mounts.", unit...)
	return s
}

// Describe implements prometheus.Collector.
func (s *scrape) Describe(out chan<- *prometheus.Desc) {
	for _, c := range s.all {
		c.Describe(out)
	}
}

// Collect implements prometheus.Collector.
func (s *scrape) Collect(out chan<- prometheus.Metric) {
	for _, c := range s.all {
		c.Collect(out)
	}
}

func (s *scrape) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	gauge := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
	s.all = append(s.all, gauge)
	return gauge
}

func (s *scrape) counter(name, help string, labels ...string) *prometheus.CounterVec {
	counter := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	s.all = append(s.all, counter)
	return counter
}

func setFlag(flag *prometheus.GaugeVec, value bool) {
	if gauge := flag.WithLabelValues(); value {
		gauge.Set(1)
	}
}
