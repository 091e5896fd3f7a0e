package proctree

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"
)

// A tree's mark is the variable markPrefix + its ID. With the ID in the name, the units of a nested agent carry both marks.
const markPrefix = "_KEELSON_UNIT_"

// maxListings bounds the pursuit of processes that fork and exit while they are listed.
const maxListings = 20

// snapshot is the machine's processes from a start time on. It is immutable.
type snapshot struct {
	taken time.Time // when the listing began
	since uint64

	incomplete bool // processes were still being replaced by their children in the last listing
	failed     bool // the processes could not be listed

	byPID               map[int]process
	byParent, bySession map[int][]process
	byMark              map[string][]process
	began               map[int]uint64 // by session, the earliest start of its processes, including those before since
}

// takeSnapshot lists the processes. shared has the sessions of earlier agents.
func takeSnapshot(since uint64, shared ...int) *snapshot {
	s := &snapshot{
		taken: time.Now(), since: since, incomplete: true, began: map[int]uint64{},
		byPID: map[int]process{}, byParent: map[int][]process{}, bySession: map[int][]process{}, byMark: map[string][]process{},
	}
	seen := map[int]bool{}
	// A descendant is in its agent's session or in a new one. So most processes are ruled out by one cheap system call.
	old := map[int]bool{0: since > 0} // the kernel's threads
	old[sessionOf(0)] = false
	for _, session := range shared {
		old[session] = false
	}
	for i := 0; i < maxListings && s.incomplete; i++ {
		pids, err := listPIDs()
		s.incomplete, s.failed = false, err != nil
		for _, pid := range pids {
			if seen[pid] {
				continue
			}
			seen[pid] = true
			session := sessionOf(pid)
			if _, known := old[session]; !known {
				leader, ok := inspect(session)
				old[session] = ok && leader.Start < since
			}
			if !old[session] && !s.add(pid) {
				s.incomplete = true
			}
		}
	}
	return s
}

// add reports false if the process has exited, and so may have left a child that was not listed.
func (s *snapshot) add(pid int) bool {
	p, ok := inspect(pid)
	if began, known := s.began[p.session]; ok && (!known || p.Start < began) {
		s.began[p.session] = p.Start
	}
	if !ok || p.Start < s.since {
		return ok
	}
	s.byPID[pid] = p
	s.byParent[p.parent] = append(s.byParent[p.parent], p)
	s.bySession[p.session] = append(s.bySession[p.session], p)
	if p.zombie {
		return false
	}
	env, ok := environ(pid)
	for variable := range bytes.SplitSeq(env, []byte{0}) {
		if rest, ok := bytes.CutPrefix(variable, []byte(markPrefix)); ok {
			id, _, _ := bytes.Cut(rest, []byte("="))
			s.byMark[string(id)] = append(s.byMark[string(id)], p)
		}
	}
	return ok
}

// replaced reports whether another process has the PID now.
func (s *snapshot) replaced(id identity) bool {
	p, ok := s.byPID[id.PID]
	return ok && p.Start != id.Start
}

// ledBy returns a command's first process, and the session or the process group that it has created. shared is the agent's session.
func (s *snapshot) ledBy(leader identity, shared int) []process {
	if s.replaced(leader) {
		return nil
	}
	found := slices.Clone(s.bySession[leader.PID])
	for _, p := range s.bySession[shared] {
		if p.group == leader.PID || p.PID == leader.PID {
			found = append(found, p)
		}
	}
	return found
}

// family returns the roots, their descendants and the rest of their sessions, except for the agent's own session and those that
// an unrelated process leads.
func (s *snapshot) family(roots []process, shared int) map[int]process {
	found, visited := map[int]process{}, map[int]bool{shared: true, 0: true, -1: true}
	for queue := slices.Clone(roots); len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if _, ok := found[p.PID]; ok {
			continue
		}
		found[p.PID] = p
		for _, child := range s.byParent[p.PID] {
			if child.Start >= p.Start || !monotonicStarts {
				queue = append(queue, child)
			}
		}
		if _, led := s.byPID[p.session]; !visited[p.session] && (!led || p.PID == p.session) {
			visited[p.session] = true
			queue = append(queue, s.bySession[p.session]...)
		}
	}
	return found
}

// oldestFirst puts parents before their children, so that a shell is signaled before it can start its next command.
func oldestFirst(processes map[int]process) []process {
	return slices.SortedFunc(maps.Values(processes), func(a, b process) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.PID, b.PID))
	})
}
