package agent

import (
	"context"
	"errors"
	"path/filepath"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
)

var errNoAddress = errors.New("cannot detect this machine's address, so specify it")

// instance returns the instance in the current certificate. It can change when the agent replaces an expired one.
func (a *Agent) instance() string {
	id, _ := agentapi.Parse(a.id.User(), a.identity.Groups())
	return id.Instance
}

// followIdentity makes the heartbeats follow the client certificate.
func (h *heartbeat) followIdentity() {
	if h.identity.Expired() {
		h.dialog.Close() // it would keep the name in use, which a new enrollment needs
	}
	if instance := h.instance(); instance != h.holder {
		h.holder, h.renewed, h.writer = instance, 0, 0 // the enrollment has reset the Lease
	}
}

// disconnected is like unreachable, and also holds while the agent waits for a new certificate.
func (a *Agent) disconnected(err error) bool {
	return unreachable(err) || apierrors.IsUnauthorized(err) && !a.identity.Rejected(context.Background())
}

// listenIfRoutable is listen, except that an agent that must start before its network does is reachable only through its tunnel.
func (a *Agent) listenIfRoutable(ctx context.Context) error {
	err := a.listen(ctx)
	if errors.Is(err, errNoAddress) && (nodebootstrap.Retries(ctx) || nodebootstrap.Joined(filepath.Join(a.cfg.DataDir, "pki"))) {
		a.cfg.Logger.Warn("the agent advertises no address; the control plane reaches it through its tunnel", zap.Error(err))
		return nil
	}
	return err
}
