package adminserver

import (
	"context"
	"io"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/gatewayregistry"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// Gateways serves the list of gateways, and their reports.
type Gateways struct {
	Registry *gatewayregistry.Registry

	*guard
}

// serveGatewayList serves a part of the status that is cheap enough for each refresh of a dashboard.
func (g *Gateways) serveGatewayList(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var list adminapi.List[adminapi.Gateway]
	if g.allows(r.Context(), authz.Attributes{User: user, Verb: "get", Path: adminapi.StatusPath}) {
		list.Items = g.Registry.List(r.Context())
	}
	return list, nil
}

// serveGateway serves gatewayapi.ReportPath.
func (g *Gateways) serveGateway(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	if r.Method == http.MethodGet {
		return success(), g.checkToken(r.Context(), user, r.URL.Query().Get(gatewayapi.NameParameter))
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, gatewayapi.MaxReportBytes))
	if err != nil {
		return nil, apierrors.NewBadRequest("the report: " + err.Error())
	}
	return success(), g.Registry.Accept(r.Context(), user, body)
}

// checkToken tells a gateway why it cannot join. It avoids 403 and 404, which a gateway of release 896201d6 misreads.
func (g *Gateways) checkToken(ctx context.Context, user authn.User, name string) error {
	if !user.In(gatewayapi.TokenGroup) {
		return apierrors.NewBadRequest(`the token is not for gateways: create one with "token create gateway"`)
	}
	if denial := g.Registry.NameInUse(ctx, gatewayapi.UserPrefix+name); denial != "" {
		return adminapi.Refusal(http.StatusConflict, metav1.StatusReasonAlreadyExists, denial)
	}
	return nil
}
