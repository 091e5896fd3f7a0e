package podstate

import (
	"errors"
	"strings"
	"time"
)

// StepError is why a step failed, in the form that a container's waiting state and an event use.
type StepError struct {
	Reason string
	Err    error
}

func (e *StepError) Error() string { return e.Reason + ": " + e.Err.Error() }

func (e *StepError) Unwrap() error { return e.Err }

// The reasons of waiting containers, as in upstream.
const (
	ReasonConfig      = "CreateContainerConfigError"
	ReasonCreate      = "CreateContainerError"
	ReasonRun         = "RunContainerError"
	ReasonPull        = "ErrImagePull"
	ReasonPullBackOff = "ImagePullBackOff"
	ReasonCrashLoop   = "CrashLoopBackOff"
	ReasonNeverPull   = "ErrImageNeverPull"
	ReasonPostStart   = "PostStartHookError"
)

// ErrNetworkNotReady is the error of a sandbox that waits for the runtime's network.
var ErrNetworkNotReady = errors.New("network is not ready")

// Retry returns when a failed step is retried, and what is reported until then. last is the result for the previous failure, if there was
// one.
func (m *Machine) Retry(last Retry, name, eventReason string, err error, now time.Time) Retry {
	r := Retry{Message: err.Error(), Reason: eventReason}
	base, limit := time.Second, time.Minute
	var se *StepError
	if errors.As(err, &se) {
		r.Reason, r.Message = se.Reason, se.Err.Error()
		if se.Reason == ReasonPull {
			base, limit = m.Base, m.Limit
		}
	}
	if errors.Is(err, ErrNetworkNotReady) {
		limit = 5 * time.Second // as often as the upstream kubelet asks the runtime
	}
	r.Delay = min(max(2*last.Delay, base), limit)
	r.Until = now.Add(r.Delay)
	if strings.HasPrefix(name, "step:") {
		r.Reason = ""
	}
	if r.Reason == ReasonPull && last.Delay > 0 {
		r.Reason = ReasonPullBackOff
		r.Message = "Back-off pulling image: " + r.Message
	}
	return r
}
