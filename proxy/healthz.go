package proxy

import (
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// healthyLag is the maximum age of a change that the dataplane has not applied yet.
const healthyLag = time.Minute

// taintLeaving is on a node that the cluster autoscaler is about to delete.
const taintLeaving = "ToBeDeletedByClusterAutoscaler"

// healthy reports whether the dataplane is in sync with the cluster.
func (p *Proxy) healthy() bool {
	if !rungroup.IsClosed(p.synced) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.pending || time.Since(p.pendingSince) < healthyLag
}

// staying reports whether the proxy's node accepts new connections from load balancers: it is not about to be deleted (KEP-3836). An
// unknown node accepts them.
func (p *Proxy) staying() bool {
	if p.nodes == nil {
		return true
	}
	n, ok := p.nodes.Get("", p.cfg.NodeName)
	if !ok {
		return true
	}
	for _, t := range n.Spec.Taints {
		if t.Key == taintLeaving {
			return false
		}
	}
	return n.DeletionTimestamp == nil
}

// healthz responds as kube-proxy does: /healthz is for load balancers, and /livez for the process's supervisor.
func (p *Proxy) healthz() http.Handler {
	type answer struct {
		CurrentTime  time.Time `json:"currentTime"`
		LastUpdated  time.Time `json:"lastUpdated"` // the dataplane has all changes up to this time
		Healthy      bool      `json:"healthy"`
		NodeEligible *bool     `json:"nodeEligible,omitempty"`
	}
	now := func() answer {
		a := answer{CurrentTime: time.Now(), Healthy: p.healthy()}
		if a.LastUpdated = a.CurrentTime; !a.Healthy {
			p.mu.Lock()
			defer p.mu.Unlock()
			a.LastUpdated = p.pendingSince
		}
		return a
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		a, staying := now(), p.staying()
		a.NodeEligible = &staying
		tellHealth(w, a.Healthy && staying, a)
	})
	mux.HandleFunc("/livez", func(w http.ResponseWriter, _ *http.Request) {
		a := now()
		tellHealth(w, a.Healthy, a)
	})
	return mux
}
