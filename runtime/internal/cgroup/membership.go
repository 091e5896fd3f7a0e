package cgroup

import (
	"path/filepath"
	"slices"
	"strings"
)

// membership holds the cgroups of a process, by v1 controller. The key for the v2 hierarchy is empty.
type membership map[string]string

// parseMembership takes the content of /proc/PID/cgroup. See cgroups(7).
func parseMembership(content string) membership {
	m := membership{}
	for line := range strings.Lines(content) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(fields) < 3 {
			continue
		}
		for controller := range strings.SplitSeq(fields[1], ",") {
			m[controller] = fields[2]
		}
	}
	return m
}

// locate returns the directories of the cgroups that are mounted, given the content of /proc/PID/mountinfo.
func (m membership) locate(mounts string) *Group {
	g := &Group{V1: map[string]string{}}
	unescape := strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace
	for line := range strings.Lines(mounts) { // a later mount may hide an earlier one
		before, after, _ := strings.Cut(line, " - ")
		mount, filesystem := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(filesystem) < 3 {
			continue
		}
		root, point := unescape(mount[3]), unescape(mount[4])
		if dir := m.below("", root, point); dir != "" && filesystem[0] == "cgroup2" {
			g.V2 = dir
		}
		for _, controller := range []string{cpu, cpuacct, memory, pids} {
			mounted := filesystem[0] == "cgroup" && slices.Contains(strings.Split(filesystem[2], ","), controller)
			if dir := m.below(controller, root, point); dir != "" && mounted {
				g.V1[controller] = dir
			}
		}
	}
	return g
}

// below returns the directory of a controller's cgroup in a mount of the cgroup root at point, or nothing if it is outside of that.
func (m membership) below(controller, root, point string) string {
	path, member := m[controller]
	rest, inside := strings.CutPrefix(path+"/", strings.TrimSuffix(root, "/")+"/")
	if !member || !inside || slices.Contains(strings.Split(rest, "/"), "..") {
		return ""
	}
	return filepath.Join(point, rest)
}

// unit returns the systemd service or scope whose cgroup the process is in, directly or through agentGroup. It is empty if there is none.
func (m membership) unit() (name string, ofUser bool) {
	path, ok := m["name=systemd"]
	if !ok {
		path = m[""]
	}
	name = filepath.Base(strings.TrimSuffix(path, "/"+agentGroup))
	if !strings.HasSuffix(name, ".service") && !strings.HasSuffix(name, ".scope") {
		return "", false
	}
	return name, strings.Contains(path, "/user@")
}
