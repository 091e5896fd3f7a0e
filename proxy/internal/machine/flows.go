package machine

import (
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/proxy"
)

// maxPendingChanges bounds the memory of StaleFlows where flows can never be deleted.
const maxPendingChanges = 256

// StaleFlows deletes the UDP flows that changes of the rules have made stale. It remembers the changes until that succeeds, because a
// flow whose client keeps sending never expires. It is not safe for concurrent use.
type StaleFlows struct {
	Forget func(stale func(proxy.Flow) bool) error // nil means that the rules are not the kernel's
	Logger *zap.Logger

	pending []func(proxy.Flow) bool
}

// Delete deletes the flows that a result of proxy.Flows selects, and those of earlier calls that have failed. stale may be nil.
func (s *StaleFlows) Delete(stale func(proxy.Flow) bool) {
	if s.Forget == nil {
		return
	}
	if stale != nil {
		s.pending = append(s.pending, stale)
		s.pending = slices.Delete(s.pending, 0, max(0, len(s.pending)-maxPendingChanges))
	}
	if len(s.pending) == 0 {
		return
	}

	// An old change may also select a flow to a newer backend. Its next datagram is then routed again.
	err := s.Forget(func(flow proxy.Flow) bool {
		return slices.ContainsFunc(s.pending, func(stale func(proxy.Flow) bool) bool { return stale(flow) })
	})
	if err == nil {
		s.pending = nil
	} else if stale != nil {
		s.Logger.Warn("UDP clients may keep reaching backends that have left; retrying", zap.Error(err))
	}
}
