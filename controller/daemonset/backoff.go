package daemonset

import (
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller"
)

// If a node rejects a pod, or the pod fails immediately, each replacement is delayed for longer. Source: kube-controller-manager's
// daemonset controller.
const (
	backoffMin = time.Second
	backoffMax = 15 * time.Minute
)

// backoff records when failed pods were replaced, by DaemonSet and node. A change to the DaemonSet resets it.
type backoff struct {
	mu   sync.Mutex
	sets map[controller.Key]*replaced
}

type replaced struct {
	uid        types.UID
	generation int64
	nodes      map[string]pause
}

// pause is how long the failed pod of a node stays after its predecessor was deleted.
type pause struct {
	since time.Time
	long  time.Duration
}

func (b *backoff) forget(key controller.Key) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.sets, key)
}

// left returns the remaining backoff of the nodes that have one. Failed pods on other nodes can be deleted.
func (b *backoff) left(ds *appsv1.DaemonSet, now time.Time) map[string]time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.sets[controller.KeyOf(ds)]
	if s == nil || s.uid != ds.UID || s.generation != ds.Generation {
		return nil
	}
	out := make(map[string]time.Duration, len(s.nodes))
	for node, p := range s.nodes {
		switch wait := p.since.Add(p.long).Sub(now); {
		case wait > 0:
			out[node] = wait
		case now.Sub(p.since) > 2*backoffMax:
			delete(s.nodes, node)
		}
	}
	return out
}

// replace records the deletion of a node's failed pod.
func (b *backoff) replace(ds *appsv1.DaemonSet, node string, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	key := controller.KeyOf(ds)
	s := b.sets[key]
	if s == nil || s.uid != ds.UID || s.generation != ds.Generation {
		s = &replaced{ds.UID, ds.Generation, map[string]pause{}}
		if b.sets == nil {
			b.sets = map[controller.Key]*replaced{}
		}
		b.sets[key] = s
	}
	s.nodes[node] = pause{now, min(max(2*s.nodes[node].long, backoffMin), backoffMax)}
}
