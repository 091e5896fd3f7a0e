package resume

import (
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// ErrUnusable means that a stream does not continue what the reader has, so that only a list helps.
var ErrUnusable = errors.New("the stream makes no sense")

// Position is how far a reader has followed a kind.
//
// The events of a transaction have one revision, and a connection can break between them. So only a list, a bookmark or a later event
// shows that a revision is complete. Until then, a watch resumes before that revision, and the events that it repeats are skipped.
type Position struct {
	revision int64
	seen     []change // the events of revision, in order; empty if it is known to be complete
	repeated int      // how many of them the current stream has sent
}

// change identifies an event within a revision.
type change struct {
	eventType       string
	namespace, name string
	uid             types.UID
}

// After returns the position at the end of a list.
func After(revision int64) Position { return Position{revision: revision} }

// Revision returns the revision of the latest list, bookmark or event.
func (p *Position) Revision() int64 { return p.revision }

// Resume begins another stream, and returns the revision after which that has to start.
func (p *Position) Resume() int64 {
	p.repeated = 0
	if len(p.seen) > 0 {
		return p.revision - 1
	}
	return p.revision
}

// Event takes the next change from the stream, and reports whether the reader lacks it. An error wraps ErrUnusable.
func (p *Position) Event(eventType string, obj metav1.Object, revision int64) (isNew bool, _ error) {
	c := change{eventType: eventType, namespace: obj.GetNamespace(), name: obj.GetName(), uid: obj.GetUID()}
	switch {
	case revision < p.revision:
		return false, fmt.Errorf("%w: the server's revision went back from %d to %d", ErrUnusable, p.revision, revision)
	case p.repeated < len(p.seen):
		if revision != p.revision || c != p.seen[p.repeated] {
			return false, p.diverged()
		}
		p.repeated++
		return false, nil
	case revision > p.revision:
		p.revision, p.seen = revision, p.seen[:0]
	}

	p.seen = append(p.seen, c)
	p.repeated = len(p.seen)
	return true, nil
}

// Bookmark takes the stream's word that it has sent everything up to a revision. An error wraps ErrUnusable.
func (p *Position) Bookmark(revision int64) error {
	if p.repeated < len(p.seen) {
		return p.diverged()
	}
	if revision >= p.revision {
		*p = Position{revision: revision, seen: p.seen[:0]}
	}
	return nil
}

// diverged is the error for a server with another history, such as one that has been started on an earlier copy of its data.
func (p *Position) diverged() error {
	return fmt.Errorf("%w: the server has not repeated the events of revision %d", ErrUnusable, p.revision)
}
