package memlimit

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

func systemLimit() int64 { return linuxLimit(os.DirFS("/")) }

func machineMemory() int64 { return memTotal(os.DirFS("/")) }

func memTotal(root fs.FS) int64 { return field(read(root, "/proc/meminfo"), "MemTotal:") << 10 }

// linuxLimit returns the smallest of the machine's memory and the limits of the process's cgroups, or 0 if none is readable.
func linuxLimit(root fs.FS) int64 {
	limit := memTotal(root)
	mounts := read(root, "/proc/self/mountinfo")
	for line := range strings.Lines(read(root, "/proc/self/cgroup")) {
		_, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		v2 := controllers == ""
		if !v2 && !hasMemory(controllers) {
			continue
		}
		for _, dir := range groupDirs(mounts, group, v2) {
			limit = smallest(limit, groupLimit(root, dir, v2))
		}
	}
	return limit
}

// groupDirs returns the directories of a cgroup and of its visible ancestors. mounts has the format of proc_pid_mountinfo(5).
func groupDirs(mounts, group string, v2 bool) []string {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	var dirs []string
	for line := range strings.Lines(mounts) {
		before, after, ok := strings.Cut(line, " - cgroup")
		if !ok {
			continue
		}
		mount, super := strings.Fields(before), strings.Fields(after)
		malformed := len(mount) < 5 || len(super) == 0
		if malformed || !isMemoryHierarchy(after, super[len(super)-1], v2) {
			continue
		}
		// A container without a cgroup namespace sees its full path, but only its own part of the hierarchy is mounted.
		below, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape.Replace(mount[3]), "/")+"/")
		if !ok || strings.HasPrefix(below, "../") {
			continue
		}
		point := unescape.Replace(mount[4])
		for dir := path.Clean("/" + below); dir != "/"; dir = path.Dir(dir) {
			dirs = append(dirs, path.Join(point, dir))
		}
		dirs = append(dirs, point)
	}
	return dirs
}

// isMemoryHierarchy reports whether a mount has the wanted cgroup version and, for cgroup v1, the memory controller.
func isMemoryHierarchy(version, options string, v2 bool) bool {
	return strings.HasPrefix(version, "2 ") == v2 && (v2 || hasMemory(options))
}

func groupLimit(root fs.FS, dir string, v2 bool) int64 {
	if v2 { // above memory.high the kernel throttles the process until it is unusable
		return smallest(number(read(root, dir+"/memory.max")), number(read(root, dir+"/memory.high")))
	}
	// The hierarchical limit includes the ancestors that a container cannot see.
	return smallest(number(read(root, dir+"/memory.limit_in_bytes")), field(read(root, dir+"/memory.stat"), "hierarchical_memory_limit"))
}

func hasMemory(controllers string) bool {
	return slices.Contains(strings.Split(controllers, ","), "memory")
}

// read returns a file's content. A file that cannot be read sets no limit.
func read(root fs.FS, name string) string {
	content, _ := fs.ReadFile(root, path.Clean(name)[1:])
	return string(content)
}

// field returns the number that follows name at the start of a line, or 0.
func field(content, name string) int64 {
	for line := range strings.Lines(content) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == name {
			return number(fields[1])
		}
	}
	return 0
}

// number returns 0 for text that is not a number, such as "max".
func number(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
