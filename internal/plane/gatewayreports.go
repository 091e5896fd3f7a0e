package plane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
)

// forwardTimeout ends the wait for the leader before the gateway gives up on this member.
const forwardTimeout = 3 * time.Second

func (c *Core) newGatewayMonitor(m *controller.Manager) (*gateways.Monitor, error) {
	return gateways.NewMonitor(m, gateways.Config{
		Client: c.As("apiserver"), Logger: c.log.Named("gateways"),
		CertificateLifetime: c.cfg.CertificateLifetime,
	})
}

// serveGateway serves gatewayapi.ReportPath.
func (c *Core) serveGateway(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	if r.Method == http.MethodGet {
		return success(), c.checkGatewayToken(r.Context(), user, r.URL.Query().Get(gatewayapi.NameParameter))
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, gatewayapi.MaxReportBytes))
	if err != nil {
		return nil, apierrors.NewBadRequest("the report: " + err.Error())
	}
	return success(), c.acceptReport(r.Context(), user, body)
}

// interceptReport is serveGateway for a client in this process.
func (c *Core) interceptReport(ctx context.Context, user authn.User, req *client.Request) (handled bool, _ error) {
	if !gatewayapi.IsReport(req) {
		return false, nil
	}
	return true, c.acceptReport(ctx, user, req.Call.Body)
}

// acceptReport authorizes a report, and passes it to the member that runs the controllers.
func (c *Core) acceptReport(ctx context.Context, user authn.User, body []byte) error {
	if !shares.IsGateway(user) {
		message := fmt.Sprintf("user %q may not report as a gateway: that takes the group %s", user.Name, agentapi.GatewayGroup)
		return refusal(http.StatusForbidden, metav1.StatusReasonForbidden, message)
	}
	received := gateways.Received{User: user.Name}
	if err := json.Unmarshal(body, &received.Report); err != nil { // not strictly, since a later release may add fields
		return apierrors.NewBadRequest("the report: " + err.Error())
	}
	if name, joined := gatewayapi.NameOf(user.Name, user.Groups); joined {
		received.Joined = name
	}
	if !rungroup.IsClosed(c.ready) {
		return apierrors.NewServiceUnavailable("the control plane is starting")
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	if err := c.admitRequests(ctx, user, received.Report.Requests); err != nil {
		return apierrors.NewBadRequest("the report: " + err.Error())
	}
	_, err := fromLeader(ctx, c, gatewayPath, received, c.receiveReport)
	switch {
	case errors.Is(err, errNoList):
		return refusal(http.StatusNotFound, metav1.StatusReasonNotFound, "the member that runs the controllers takes no reports: upgrade it")
	case err != nil: // a gateway that has joined then reports to another member, which may have a connection to the controllers
		return apierrors.NewServiceUnavailable("cannot pass the report to the controllers: " + err.Error())
	}
	return nil
}

// receiveReport runs on the member that runs the controllers.
func (c *Core) receiveReport(ctx context.Context, r gateways.Received) (struct{}, error) {
	monitor := c.term.Load().gateways
	if monitor == nil {
		return struct{}{}, errors.New("this control plane has no Agents")
	}
	if r.Report.Requests != nil {
		c.agents.Evidence.Add(r.User, r.Report.Requests, time.Now())
	}
	return struct{}{}, monitor.Receive(ctx, r)
}
