package gatewayapi

import (
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// RecordNamespace holds the Leases that are records of gateways.
	RecordNamespace = metav1.NamespaceSystem

	// StateLabel is on those Leases, and holds the State.
	StateLabel = "gateway.keelson.dev/state"

	leasePrefix = "gateway."
)

// State is the state of a joined gateway, as the control plane knows it.
type State string

// The states.
const (
	Running State = "Running"
	Stopped State = "Stopped" // it has reported a graceful shutdown
	Lost    State = "Lost"    // it has been silent for Timeout, or has failed
)

// Record is the content of a gateway's Lease. Only the control plane writes it, and only when the state changes.
type Record struct {
	Name    string
	State   State
	Since   time.Time
	Process string // the Presence.Process that has reported its stop, if any
}

// LeaseName returns the name of a gateway's record.
func LeaseName(gateway string) string { return leasePrefix + gateway }

// RecordOf returns the record in a Lease, which may be nil. Its State is empty if there is none.
func RecordOf(lease *coordinationv1.Lease) Record {
	if lease == nil || !strings.HasPrefix(lease.Name, leasePrefix) {
		return Record{}
	}
	r := Record{Name: strings.TrimPrefix(lease.Name, leasePrefix), State: State(lease.Labels[StateLabel])}
	if since := lease.Spec.AcquireTime; since != nil {
		r.Since = since.Time
	}
	if process := lease.Spec.HolderIdentity; process != nil {
		r.Process = *process
	}
	return r
}

// WriteTo puts the record into a Lease.
func (r Record) WriteTo(lease *coordinationv1.Lease) {
	lease.Namespace, lease.Name = RecordNamespace, LeaseName(r.Name)
	metav1.SetMetaDataLabel(&lease.ObjectMeta, StateLabel, string(r.State))
	lease.Spec = coordinationv1.LeaseSpec{AcquireTime: new(metav1.NewMicroTime(r.Since))}
	if r.Process != "" {
		lease.Spec.HolderIdentity = &r.Process
	}
}
