package controlplane

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
)

// CARotation is one step of a rotation of the cluster CA.
type CARotation struct {
	// Step is one of these, in this order:
	//
	//   - "trust" adds a new CA to those that are trusted and published, in kube-root-ca.crt and elsewhere. Before the next
	//     step, restart aggregated API servers and kubelet scrapers that read the CA only once. "cancel" undoes it.
	//   - "issue" makes the new CA issue all certificates. Running nodes and agents replace theirs within 30 seconds. Hand
	//     out new kubeconfigs; the old ones still work.
	//   - "retire" deletes the old CA. Its kubeconfigs stop working, on open connections too.
	Step string `json:"step"`

	// Certificate and Key are your own CA for "trust", in PEM. An intermediate CA may be followed by its chain, which is
	// published to verify the API server but authenticates no client. Empty means a generated CA.
	Certificate string `json:"certificate,omitempty"`
	Key         string `json:"key,omitempty"`

	// Force lets "retire" lock out those in CAStatus.Waiting. They can join again with a token.
	Force bool `json:"force,omitempty"`
}

// CAStatus describes the cluster CA and its rotation.
type CAStatus struct {
	Hash  string `json:"hash"`            // as CAHash returns it
	Step  string `json:"step,omitempty"`  // "trust" or "issue" while a rotation is in progress
	Other string `json:"other,omitempty"` // the hash of the second CA that is trusted then

	// Waiting are the user names of the nodes and agents that "retire" would lock out: those that are off, and kubelets that
	// replace their certificates only near expiry. Start or upgrade them, delete their objects, or revoke them.
	Waiting []string `json:"waiting,omitempty"`
}

// RotateCA takes one step in replacing the cluster CA without downtime, for all members. It fails if the step is not the
// next one; after an error with an unknown outcome, see CAStatus. All members must run a release that has RotateCA.
//
// The old CA cross-signs the new one, so pods and kubelets that know only the old one keep verifying the API server, until
// the old certificate expires. If the old CA has a path length of 0 that is impossible: the API server then keeps its old
// certificate until "retire", and such pods must restart before that. Joined nodes, agents and members restart with the old
// CAHash; new ones need the new hash after "retire".
//
// Over HTTPS, a cluster administrator can POST the step as JSON to /keelson/v1/ca, and GET the status there.
func (c *ControlPlane) RotateCA(ctx context.Context, step CARotation) error {
	cr, err := c.credentials(ctx)
	if err != nil {
		return err
	}
	switch err = c.requireUpgraded(ctx); {
	case err != nil:
	case step.Step != clusterpki.StepTrust && step.Certificate+step.Key != "":
		err = fmt.Errorf("%w: Certificate and Key are for the step %q", clusterpki.ErrInvalid, clusterpki.StepTrust)
	case step.Step != clusterpki.StepRetire && step.Force:
		err = fmt.Errorf("%w: Force is for the step %q", clusterpki.ErrInvalid, clusterpki.StepRetire)
	case step.Step == clusterpki.StepTrust:
		err = cr.Trust(ctx, []byte(step.Certificate), []byte(step.Key))
	case step.Step == clusterpki.StepIssue:
		err = cr.Switch(ctx)
	case step.Step == clusterpki.StepCancel:
		err = cr.Cancel(ctx)
	case step.Step == clusterpki.StepRetire:
		err = cr.Retire(ctx, func() error {
			waiting, err := c.waitingForCA(ctx)
			if err != nil || len(waiting) == 0 || step.Force {
				return err
			}
			return fmt.Errorf("%w: %d nodes or agents still depend on the old CA (%s): wait for them, start, upgrade or revoke them, or set Force to lock them out",
				clusterpki.ErrNotNow, len(waiting), strings.Join(waiting[:min(len(waiting), 10)], ", "))
		})
	default:
		err = fmt.Errorf("%w: want the Step trust, issue, retire or cancel", clusterpki.ErrInvalid)
	}
	if err != nil {
		return fmt.Errorf("keelson: RotateCA %q: %w", step.Step, err)
	}
	return nil
}

// requireUpgraded fails while a member of a release without rotation and revocation is running, since it would ignore both.
func (c *ControlPlane) requireUpgraded(ctx context.Context) error {
	if c.cfg.Member == nil { // members that join by token have them
		return nil
	}
	members, err := c.plane.Store.Probe(ctx)
	for _, m := range members {
		if m.Known && m.Release == "" {
			return fmt.Errorf("%w: the member %s runs an earlier release: upgrade it first", clusterpki.ErrNotNow, m.Name)
		}
	}
	return err
}

// CAStatus returns the state of the cluster CA. A member needs quorum.
func (c *ControlPlane) CAStatus(ctx context.Context) (status CAStatus, err error) {
	cr, err := c.credentials(ctx)
	if err != nil {
		return status, err
	}
	if err = cr.Refresh(ctx); err == nil {
		status.Hash = cr.Hash()
		status.Step, status.Other = cr.Rotation()
		status.Waiting, err = c.waitingForCA(ctx)
	}
	if err != nil {
		return CAStatus{}, fmt.Errorf("keelson: CAStatus: %w", err)
	}
	return status, nil
}

// waitingForCA returns the nodes and agents that depend on the previous CA and have not left the cluster.
func (c *ControlPlane) waitingForCA(ctx context.Context) (waiting []string, err error) {
	var off []string // one that has been off since an earlier release is on no record
	if c.plane.Serves("nodes") {
		nodes, err := client.For(c.plane.As("apiserver"), kind.Node).List(ctx)
		if err != nil {
			return nil, err
		}
		for _, node := range nodes.Items {
			if !controller.NodeReady(node) && node.Status.NodeInfo.KubeletVersion != "" {
				off = append(off, clusterpki.NodeUserPrefix+node.Name)
			}
		}
	}
	users, err := c.plane.Credentials.Waiting(ctx, off)
	if err != nil {
		return nil, err
	}
	for _, user := range users {
		k, name := c.objectOf(user)
		if k == nil {
			continue
		}
		switch _, err := client.For(c.plane.As("apiserver"), kind.Untyped(k)).Get(ctx, "", name); {
		case err == nil:
			waiting = append(waiting, user)
		case !apierrors.IsNotFound(err):
			return nil, err
		}
	}
	return waiting, nil
}

// objectOf returns the kind and name of the object that stands for a node or agent, or nil if its kind is not served.
func (c *ControlPlane) objectOf(user string) (*kind.Kind, string) {
	if name, ok := strings.CutPrefix(user, clusterpki.NodeUserPrefix); ok && c.plane.Serves("nodes") {
		return kind.Node.Kind(), name
	}
	for _, a := range c.cfg.Agents {
		if name, ok := strings.CutPrefix(user, agentapi.ID{Resource: a.Kind.String()}.User()); ok {
			return a.Kind, name
		}
	}
	return nil, ""
}

// Revoke invalidates every certificate that a user has now, on all members, and ends the watches and streams that were opened
// with one. Certificates that the cluster issues to the user afterwards work; those signed elsewhere with its CA do not.
// Tokens are not affected. The cluster keeps no list of users, so a misspelled name is no error.
//
// The user is "keelson-admin" for Kubeconfig, the name given to KubeconfigFor, "system:node:NAME" for a joined node, or
// "system:agent:RESOURCE:NAME" for an agent, such as system:agent:machines.example.com:a. A revoked node or agent gets its
// name back only with a token that is created after the revocation. An older token still admits other names, so delete it.
//
// Over HTTPS, a cluster administrator can POST {"user": NAME} to /keelson/v1/revoke.
func (c *ControlPlane) Revoke(ctx context.Context, user string) error {
	cr, err := c.credentials(ctx)
	if err != nil {
		return err
	}
	if err = c.requireUpgraded(ctx); err == nil {
		err = cr.Revoke(ctx, user)
	}
	if err != nil {
		return fmt.Errorf("keelson: Revoke: %w", err)
	}
	return nil
}
