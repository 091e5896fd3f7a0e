package gateway

import "sync"

// receiveWindow is how many bytes of request bodies an HTTP/2 connection buffers, for all of its streams together.
const receiveWindow = 1 << 20

// uploads holds the bodies of the requests in progress on an HTTP/2 connection. They share its flow-control window, so one that is not
// being read, as while its unit starts or is slow, can keep the client from sending the others.
type uploads struct {
	mu     sync.Mutex
	bodies map[*guardedBody]struct{}
}

type uploadsKey struct{}

func (u *uploads) add(body *guardedBody) (remove func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.bodies == nil {
		u.bodies = map[*guardedBody]struct{}{}
	}
	u.bodies[body] = struct{}{}

	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		delete(u.bodies, body)
	}
}

// mayFillWindow reports whether the bodies that are not being read are large enough to block the client. net/http does not report what it
// has buffered. Half of the window counts as full, since it returns credit in batches.
func (u *uploads) mayFillWindow() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	var unread int64
	for body := range u.bodies {
		switch left := body.left.Load(); {
		case body.waiting.Load() || body.ended.Load(): // nothing is buffered
		case left < 0:
			return true
		default:
			unread += min(left, receiveWindow)
		}
	}
	return unread >= receiveWindow/2
}
