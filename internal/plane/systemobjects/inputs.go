package systemobjects

import (
	"context"

	"github.com/keelson-dev/keelson/internal/storechange"
)

// The prefixes of the keys that the tasks read. The store is watched rather than the API, which skips objects that it cannot decode.
const (
	defaultNamespaceKey = "/registry/namespaces/default"
	systemNamespaceKeys = "/registry/namespaces/kube-"
	serviceKey          = "/registry/services/specs/default/" + serviceName
	endpointsKey        = "/registry/services/endpoints/default/" + serviceName
	sliceKeys           = "/registry/endpointslices/default/" // a slice of any name can have the label of the Service
	dnsServiceKey       = "/registry/services/specs/kube-system/" + dnsName
	dnsSliceKeys        = "/registry/endpointslices/kube-system/"
	authenticationKey   = "/registry/configmaps/kube-system/" + authenticationMap
	clusterInfoKey      = "/registry/configmaps/kube-public/cluster-info"
)

// inputs identifies the state from which an attempt has begun.
type inputs struct {
	revision  int64
	caChanged <-chan struct{} // nil without an HTTPS API
	named     <-chan struct{} // nil if the store already had a name
}

func (r *Reconciler) currentInputs() inputs {
	in := inputs{revision: r.cfg.Store.Position().Revision}
	if r.cfg.API != nil {
		in.caChanged = r.cfg.API.CAChanged()
	}
	if r.cfg.Store.Name() == "" {
		in.named = r.cfg.Named
	}
	return in
}

// awaitChange returns when another attempt at a task could have something to do, or when ctx is canceled.
func (r *Reconciler) awaitChange(ctx context.Context, t *task, since inputs) {
	if len(t.reads) == 0 || (t.probesMembers && r.cfg.Store.Name() != "") { // a member that falls silent writes nothing
		return
	}
	written, stop := storechange.After(ctx, r.cfg.Store, since.revision, t.reads...)
	defer stop()
	select {
	case <-written.Done():
	case <-since.caChanged:
	case <-since.named:
	}
}
