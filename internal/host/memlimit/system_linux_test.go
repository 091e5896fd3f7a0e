package memlimit

import (
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"
)

func TestLinuxLimit(t *testing.T) {
	const (
		machine = 8000 << 10
		v2      = "30 25 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"
		v1      = "37 36 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu\n40 36 0:36 / /cg/memory rw - cgroup cgroup rw,memory\n"
	)
	type files = map[string]string
	for _, c := range []struct {
		name, cgroup, mounts string
		files                files
		want                 int64
	}{
		{"no cgroups", "", "", nil, machine},
		{"v2 unlimited", "0::/a\n", v2, files{"cg/a/memory.max": "max\n"}, machine},
		{"v2 above the machine", "0::/a\n", v2, files{"cg/a/memory.max": "99999999999\n"}, machine},
		{"v2 ancestor", "0::/a/b\n", v2, files{"cg/a/b/memory.max": "900\n", "cg/a/memory.max": "700\n", "cg/c/memory.max": "1\n"}, 700},
		{"v2 high", "0::/a\n", v2, files{"cg/a/memory.max": "900\n", "cg/a/memory.high": "600\n"}, 600},
		{"v2 namespace", "0::/\n", v2, files{"cg/memory.max": "500\n"}, 500},
		{"v2 outside the namespace", "0::/../b\n", v2, files{"cg/memory.max": "500\n"}, machine},
		{"v1 unlimited", "4:memory:/\n", v1, files{"cg/memory/memory.limit_in_bytes": "9223372036854771712\n"}, machine},
		{"v1 with v2", "4:memory:/a\n1:cpu:/b\n0::/\n", v1 + v2,
			files{"cg/memory/a/memory.limit_in_bytes": "400\n", "cg/memory/b/memory.limit_in_bytes": "1\n"}, 400},
		{"v1 container", "4:memory:/docker/x\n", "40 36 0:36 /docker/x /my\\040cg ro - cgroup cgroup rw,memory\n",
			files{"my cg/memory.limit_in_bytes": "900\n", "my cg/memory.stat": "rss 1\nhierarchical_memory_limit 300\n"}, 300},
		{"v1 mount of another group", "4:memory:/docker/xy\n", "40 36 0:36 /docker/x /cg ro - cgroup cgroup rw,memory\n",
			files{"cg/memory.limit_in_bytes": "900\n"}, machine},
	} {
		root := fstest.MapFS{
			"proc/meminfo":        {Data: []byte("MemTotal:   8000 kB\nMemFree: 1 kB\n")},
			"proc/self/cgroup":    {Data: []byte(c.cgroup)},
			"proc/self/mountinfo": {Data: []byte(c.mounts)},
		}
		for name, content := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(content)}
		}
		if got := linuxLimit(root); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

func TestBytesFollowsTheSoftLimit(t *testing.T) {
	soft := Bytes() / 2
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(soft))
	if got := Bytes(); got != soft {
		t.Errorf("got %d, want %d", got, soft)
	}
}

func TestSoftKeepsALimitThatIsSet(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	want := Bytes() / 8 * 7
	for range 2 {
		if got := Soft(); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
		debug.SetMemoryLimit(want)
	}
}
