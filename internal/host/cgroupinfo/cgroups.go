package cgroupinfo

import (
	"encoding/json"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// PID returns the first process of a container from the Info of its verbose status, as containerd, CRI-O and cri-dockerd report it, or 0.
func PID(info map[string]string) int {
	var parsed struct{ PID int }
	_ = json.Unmarshal([]byte(info["info"]), &parsed) // the format is the runtime's own
	return parsed.PID
}

// Dirs returns the cgroups of a container by v1 controller, where "" is the v2 hierarchy. files is the machine's root. It omits those whose
// path lacks the container's ID: the PID may have been reused, or belong to another PID namespace.
func Dirs(files fs.FS, pid int, id string) map[string]string {
	dirs := map[string]string{}
	data, _ := fs.ReadFile(files, path.Join("proc", strconv.Itoa(pid), "cgroup")) // the process may have exited
	for line := range strings.Lines(string(data)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) < 3 {
			continue
		}
		before, after, found := strings.Cut(parts[2], id)
		if !found {
			continue
		}
		suffix, _, _ := strings.Cut(after, "/") // the process may be in a cgroup below the container's
		for controller := range strings.SplitSeq(parts[1], ",") {
			dirs[controller] = path.Join("sys/fs/cgroup", controller, before+id+suffix)
		}
	}
	return dirs
}
