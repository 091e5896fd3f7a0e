package gatewayregistry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
)

// forwardTimeout ends the wait for the leader before the gateway gives up on this member.
const forwardTimeout = 3 * time.Second

// Intercept is Accept for the request of a client in this process, if that is a report.
func (g *Registry) Intercept(ctx context.Context, user authn.User, req *client.Request) (handled bool, _ error) {
	if !gatewayapi.IsReport(req) {
		return false, nil
	}
	return true, g.Accept(ctx, user, req.Call.Body)
}

// Accept authorizes a report, and passes it to the member that runs the controllers.
func (g *Registry) Accept(ctx context.Context, user authn.User, body []byte) error {
	if !shares.IsGateway(user) {
		message := fmt.Sprintf("user %q may not report as a gateway: that takes the group %s", user.Name, agentapi.GatewayGroup)
		return adminapi.Refusal(http.StatusForbidden, metav1.StatusReasonForbidden, message)
	}

	received := gateways.Received{User: user.Name}
	if err := json.Unmarshal(body, &received.Report); err != nil { // not strictly, since a later release may add fields
		return apierrors.NewBadRequest("the report: " + err.Error())
	}
	if name, joined := gatewayapi.NameOf(user.Name, user.Groups); joined {
		received.Joined = name
	}

	if !rungroup.IsClosed(g.cfg.Ready) {
		return apierrors.NewServiceUnavailable("the control plane is starting")
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	if err := g.admitRequests(ctx, user, received.Report.Requests); err != nil {
		return apierrors.NewBadRequest("the report: " + err.Error())
	}
	_, err := g.forward(ctx, received)
	switch {
	case errors.Is(err, membership.ErrNotServed):
		message := "the member that runs the controllers takes no reports: upgrade it"
		return adminapi.Refusal(http.StatusNotFound, metav1.StatusReasonNotFound, message)
	case err != nil: // a gateway that has joined then reports to another member, which may have a connection to the controllers
		return apierrors.NewServiceUnavailable("cannot pass the report to the controllers: " + err.Error())
	}
	return nil
}

// receive runs on the member that runs the controllers.
func (g *Registry) receive(ctx context.Context, r gateways.Received) (struct{}, error) {
	monitor := g.cfg.Monitor()
	if monitor == nil {
		return struct{}{}, errors.New("this control plane has no Agents")
	}
	if r.Report.Requests != nil {
		g.cfg.Evidence.Add(r.User, r.Report.Requests, time.Now())
	}
	return struct{}{}, monitor.Receive(ctx, r)
}
