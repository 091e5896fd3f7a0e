package plane

import (
	"context"
	"fmt"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// GatewayToken creates a bootstrap token for gateways.
func (c *Core) GatewayToken(ctx context.Context, valid time.Duration) (string, error) {
	switch {
	case len(c.cfg.Agents) == 0:
		return "", fmt.Errorf("keelson: GatewayToken: %w: Config.Agents is empty, so a gateway has no units to reach", clusterpki.ErrInvalid)
	case valid < time.Second:
		return "", fmt.Errorf("keelson: GatewayToken: a token for %s: want how long gateways may join with it, such as time.Hour", valid)
	}
	if _, err := c.credentials(ctx); err != nil {
		return "", err
	}
	token, err := c.Objects.NewToken(ctx, gatewayapi.TokenGroup, valid, nil)
	if err != nil {
		return "", fmt.Errorf("keelson: GatewayToken: %w", err)
	}
	return token, nil
}

// checkGatewayToken tells a gateway why it cannot join. It avoids 403 and 404, which a gateway of release 896201d6 misreads.
func (c *Core) checkGatewayToken(ctx context.Context, user authn.User, name string) error {
	if !user.In(gatewayapi.TokenGroup) {
		return apierrors.NewBadRequest(`the token is not for gateways: create one with "token create gateway"`)
	}
	denial, err := c.nameInUse(ctx, gatewayapi.Signer, gatewayapi.UserPrefix+name)
	if denial != "" {
		return refusal(http.StatusConflict, metav1.StatusReasonAlreadyExists, denial)
	}
	return err
}

// gatewayRecord returns a record without a State if the gateway has none.
func (c *Core) gatewayRecord(ctx context.Context, name string) (gatewayapi.Record, error) {
	lease, err := client.For(c.As("apiserver"), kind.Lease).Get(ctx, gatewayapi.RecordNamespace, gatewayapi.LeaseName(name))
	if err != nil {
		return gatewayapi.Record{}, client.IgnoreNotFound(err)
	}
	return gatewayapi.RecordOf(lease), nil
}
