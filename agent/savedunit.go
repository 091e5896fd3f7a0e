package agent

import (
	"cmp"
	"sync/atomic"

	"github.com/keelson-dev/keelson/agent/internal/inputs"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

// savedUnit keeps the state that a Stay unit needs to start offline. unitFile holds the newest version that the agent has decoded, from the
// unit's first start until it must no longer start. It is safe for concurrent use.
type savedUnit struct {
	*binding
	inputs        *inputs.Reader
	claimedToStay atomic.Bool

	saving    chan struct{} // holds a value while the files and the following fields are in use
	newest    kind.Instance
	cluster   uint64        // link.restored when newest was seen; revisions are in order only within a cluster
	onDisk    kind.Instance // nil before the worker's first start
	forgotten bool          // permanently
}

// stays reports whether the unit's policy is Stay. That is the only part of binding.policy that can change, by a claim.
func (s *savedUnit) stays() bool { return s.policy.OnLost == Stay || s.claimedToStay.Load() }

// locked calls use with exclusive access to the state and the files, if this is a Stay unit.
func (s *savedUnit) locked(use func()) {
	if s.stays() {
		s.saving <- struct{}{}
		defer func() { <-s.saving }()
		use()
	}
}

// begin starts keeping a copy of a unit that is about to start.
func (s *savedUnit) begin(unit kind.Instance) {
	s.noteVersion(unit)
	s.locked(s.writeNewest)
	s.inputs.Resume()
}

// followClaim saves the unit if a version has turned its policy into Stay. unitFile lets it start offline, so that comes last.
func (s *savedUnit) followClaim(unit kind.Instance, savePrepared func()) {
	if undecodable.Is(unit) {
		return
	}
	if status := s.status(unit); s.stays() || status.Policy.OnLost != Stay || stopRequest(unit, status) != nil {
		return
	}
	s.saving <- struct{}{}
	s.newest = unit
	s.claimedToStay.Store(true)
	<-s.saving
	savePrepared()
	s.inputs.Keep()
	if s.started.Load() { // otherwise its start does this
		s.locked(s.writeNewest)
	}
}

// noteVersion brings the copy up to date. The watch can lag behind the agent's own writes, so calls may arrive in any order.
func (s *savedUnit) noteVersion(unit kind.Instance) {
	if undecodable.Is(unit) {
		return
	}
	s.locked(func() {
		cluster := s.link.restored.Load()
		if s.newest != nil && s.cluster == cluster && revisionOf(unit) <= revisionOf(s.newest) {
			return
		}
		s.newest, s.cluster = unit, cluster
		if s.onDisk != nil {
			s.writeNewest()
		}
	})
}

func (s *savedUnit) writeNewest() {
	if !s.forgotten && s.onDisk != s.newest {
		s.onDisk = s.newest
		s.dir.saveOrWarn(unitFile, stamped(s.kind, s.newest))
	}
}

// offlineUnit returns the version with which the unit starts while the control plane is unreachable.
func (s *savedUnit) offlineUnit() kind.Instance {
	unit := s.decodedUnit()
	s.locked(func() { unit = cmp.Or(s.newest, unit) })
	return unit
}

// forget keeps the unit from being started offline.
func (s *savedUnit) forget() {
	s.locked(func() {
		s.forgotten = true
		s.dir.Remove(unitFile)
		s.inputs.Forget()
	})
}
