package keelson

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/controlplane"
)

// JoinToken creates a bootstrap token with which other machines can join as nodes for the given time; see Join. The first
// token also creates the RBAC roles and the ConfigMap kube-public/cluster-info that joining needs. To revoke a token,
// delete the Secret kube-system/bootstrap-token-ID, where ID is the part before the dot. JoinToken waits until the
// cluster is ready.
//
// Any number of machines can join with one token, and its holder can take over the name of a node that is not ready, so
// keep its lifetime short.
func (c *Cluster) JoinToken(ctx context.Context, valid time.Duration) (string, error) {
	if valid < time.Second {
		return "", fmt.Errorf("keelson: JoinToken: a token for %s: want how long machines may join with it, such as time.Hour", valid)
	}
	if _, err := c.CAHash(ctx); err != nil { // it is ready, and listens
		return "", err
	}
	if c.cfg.Without&Controllers != 0 {
		return "", errors.New("keelson: JoinToken: this cluster runs without controllers, so nothing would sign the certificates of nodes")
	}
	lacksKinds := c.checkKubelets("JoinToken", certificateRequests, "endpoints")
	if err := errors.Join(lacksKinds, coreOf(c).RequireControllers("JoinToken", "certificate")); err != nil {
		return "", err
	}
	c.ensureStorageClass(ctx)
	token, err := coreOf(c).Objects.NewJoinToken(ctx, valid)
	if err != nil {
		return "", fmt.Errorf("keelson: JoinToken: %w", err)
	}
	if c.cfg.EmbeddedNetwork {
		c.log.Warn("machines that join reach neither pods nor Services here, whose addresses are on this machine's loopback: see Config.EmbeddedNetwork")
	}
	return token, nil
}

// The types of CA rotation are those of package controlplane.
type (
	CARotation = controlplane.CARotation
	CAStatus   = controlplane.CAStatus
)
