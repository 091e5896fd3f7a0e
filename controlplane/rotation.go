package controlplane

import (
	"context"

	"github.com/keelson-dev/keelson/internal/plane"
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

	// Force lets "retire" lock out the users in CAStatus.Waiting. They can join again with a token.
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
// next one; after an error with an unknown outcome, see CAStatus.
//
// The old CA cross-signs the new one, so pods and kubelets that know only the old one keep verifying the API server, until
// the old certificate expires. If the old CA has a path length of 0 that is impossible: the API server then keeps its old
// certificate until "retire", and such pods must restart before that. Joined nodes, agents and members restart with the old
// CAHash; new ones need the new hash after "retire".
//
// Over HTTPS, a cluster administrator can POST the step as JSON to /keelson/v1/ca, and GET the status there.
func (c *ControlPlane) RotateCA(ctx context.Context, step CARotation) error {
	return coreOf(c).Wording().Error(coreOf(c).RotateCA(ctx, plane.CARotation(step)))
}

// CAStatus returns the state of the cluster CA. A member needs quorum.
func (c *ControlPlane) CAStatus(ctx context.Context) (CAStatus, error) {
	status, err := coreOf(c).CAStatus(ctx)
	return CAStatus(status), err
}

// Revoke invalidates every certificate that a user has now, on all members, and closes the watches and streams that were opened
// with one. Certificates that the cluster issues to the user afterwards work; those signed elsewhere with its CA do not.
// Tokens are not affected, except those of an agent's units.
// It fails for a name of which the cluster has no record: see [ControlPlane.ForceRevoke].
//
// The user is "keelson-admin" for Kubeconfig, the name given to KubeconfigFor, "system:node:NAME" for a joined node, or
// "system:agent:RESOURCE:NAME" for an agent, such as system:agent:machines.example.com:a. A revoked node or agent gets its
// name back only with a token that is created after the revocation. An older token still admits other names, so delete it.
//
// Over HTTPS, a cluster administrator can POST {"user": NAME} to /keelson/v1/revoke.
func (c *ControlPlane) Revoke(ctx context.Context, user string) error {
	return coreOf(c).Wording().Error(coreOf(c).Revoke(ctx, user, false))
}

// ForceRevoke is Revoke for any name. The cluster has no record of a user whose certificate came from a CertificateSigningRequest, was
// signed elsewhere, or was issued without a quorum. Over HTTPS, add "force": true.
func (c *ControlPlane) ForceRevoke(ctx context.Context, user string) error {
	return coreOf(c).Revoke(ctx, user, true)
}

// RotateAccountKey creates a new key for signing the tokens of units, and keeps accepting the newest keep previous keys. Agents replace
// their units' tokens after their next heartbeat, so with a keep of 0, running units are rejected until then.
func (c *ControlPlane) RotateAccountKey(ctx context.Context, keep int) error {
	return coreOf(c).RotateAccountKey(ctx, keep)
}
