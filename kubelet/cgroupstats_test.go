package kubelet

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestKernelStats(t *testing.T) {
	for version, contents := range map[string]map[string]string{
		"v1": {
			"proc/7/cgroup":                                               "4:cpu,cpuacct:/pod/abc\n3:memory:/pod/abc\n2:blkio:/pod/abc\n0::/\n",
			"sys/fs/cgroup/cpu/pod/abc/cpu.stat":                          "nr_periods 10\nnr_throttled 4\nthrottled_time 1500000000\n",
			"sys/fs/cgroup/memory/pod/abc/memory.stat":                    "cache 1\ntotal_cache 4096\ntotal_swap 512\n",
			"sys/fs/cgroup/blkio/pod/abc/blkio.throttle.io_service_bytes": "8:0 Read 100\n8:0 Write 200\n8:0 Total 300\nTotal 300\n",
			"sys/fs/cgroup/blkio/pod/abc/blkio.throttle.io_serviced":      "8:0 Read 1\n8:0 Write 2\n",
		},
		"v2": {
			"proc/7/cgroup": "0::/pod.slice/cri-abc.scope/init.scope\n",
			"sys/fs/cgroup/pod.slice/cri-abc.scope/cpu.stat":            "usage_usec 9\nnr_periods 10\nnr_throttled 4\nthrottled_usec 1500000\n",
			"sys/fs/cgroup/pod.slice/cri-abc.scope/memory.stat":         "anon 1\nfile 4096\n",
			"sys/fs/cgroup/pod.slice/cri-abc.scope/memory.swap.current": "512\n",
			"sys/fs/cgroup/pod.slice/cri-abc.scope/io.stat":             "8:0 rbytes=100 wbytes=200 rios=1 wios=2 dbytes=0\n",
		},
	} {
		contents["sys/dev/block/8:0/uevent"] = "MAJOR=8\nDEVNAME=sda\n"
		contents["proc/7/net/dev"] = "Inter-| Receive\n lo: 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1\n eth0:90 11 0 12 0 0 0 0 80 13 0 14 0 0 0 0\n"
		files := fstest.MapFS{}
		for name, text := range contents {
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		_, ok := kernelStatsOf(files, 7, "other")
		require.False(t, ok, "the PID belongs to another container")
		s, ok := kernelStatsOf(files, 7, "abc")
		require.True(t, ok)
		var out samples
		s.addContainer(&out, newKernelFamilies(nil), nil)
		s.addNetwork(&out, newKernelFamilies(nil), nil)
		w := httptest.NewRecorder()
		expose(w, httptest.NewRequest(http.MethodGet, "/", nil), out)
		want := []string{
			"cpu_cfs_periods_total 10", "cpu_cfs_throttled_periods_total 4", "cpu_cfs_throttled_seconds_total 1.5", "memory_cache 4096", "memory_swap 512",
			`fs_reads_bytes_total{device="/dev/sda"} 100`, `fs_writes_bytes_total{device="/dev/sda"} 200`,
			`fs_reads_total{device="/dev/sda"} 1`, `fs_writes_total{device="/dev/sda"} 2`,
			`network_receive_bytes_total{interface="eth0"} 90`, `network_receive_errors_total{interface="eth0"} 0`,
			`network_transmit_bytes_total{interface="eth0"} 80`, `network_transmit_errors_total{interface="eth0"} 0`,
			`network_receive_packets_total{interface="eth0"} 11`, `network_receive_packets_dropped_total{interface="eth0"} 12`,
			`network_transmit_packets_total{interface="eth0"} 13`, `network_transmit_packets_dropped_total{interface="eth0"} 14`,
		}
		require.Len(t, out, len(want), version)
		for _, line := range want {
			require.Contains(t, w.Body.String(), "\ncontainer_"+line+"\n", version)
		}
	}
}
