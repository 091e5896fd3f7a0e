package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
)

// Agreement is what a member has learned by comparing itself with the other listed addresses. Raft does not notice either mistake: members
// authenticate each other without the secret, and a cluster knows only its own members.
type Agreement struct {
	same         int      // the members that have its secret and its cluster, including itself
	otherCluster []string // the addresses that have its secret, and serve another cluster
	otherSecret  []string
}

// Compare asks the other listed addresses once. cluster is the ID of this member's.
func (r *Replica) Compare(ctx context.Context, cluster uint64) Agreement {
	self, _ := r.snapshot()
	agreement := Agreement{same: 1}
	for _, other := range r.survey(ctx, self, self.others(), func(answer) {}) {
		switch {
		case errors.Is(other.err, clustersecret.ErrOtherSecret):
			agreement.otherSecret = append(agreement.otherSecret, other.listed)
		case other.Cluster == cluster:
			agreement.same++
		case other.Cluster != 0: // one that is down or starting counts for neither side
			agreement.otherCluster = append(agreement.otherCluster, other.listed)
		}
	}
	return agreement
}

// AwaitNoOtherCluster waits while another listed address serves another cluster. It is for a cluster of one member, such as a replica that
// was once started with an empty directory and only its own address.
func (r *Replica) AwaitNoOtherCluster(ctx context.Context, cluster uint64) error {
	return r.repeat(ctx, func() (wait, _ error) { return r.Compare(ctx, cluster).ClusterError(), nil })
}

// ClusterError is nil unless another cluster has at least as many of the addresses. The larger side stays healthy, or one stray replica
// would fail the readiness probes of all.
func (a Agreement) ClusterError() error {
	if len(a.otherCluster) < a.same {
		return nil
	}
	return fmt.Errorf("another cluster is at %s: if that is the right one, empty the DataDir of this control plane",
		strings.Join(a.otherCluster, " and "))
}

// SecretError is nil unless most of the members that respond have another secret.
func (a Agreement) SecretError() error {
	if len(a.otherSecret) <= a.same {
		return nil
	}
	return fmt.Errorf("%s have another secret: give all members the same Secret, and list the old and the new one to change it",
		strings.Join(a.otherSecret, " and "))
}
