package agents

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// serveDial connects a client with a TCP port of a unit that runs or sleeps.
func (d *declared) serveDial(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	if err := d.checkDial(&call); err != nil {
		return nil, err
	}
	if call.Query.Get("fence") != "" || d.reachesStandIn(&call) { // the binding of a fence ends with a sleep
		return d.dialRunning(ctx, call)
	}
	return d.whenReady(ctx, call.Object, patienceOf(&call), func(unit kind.Instance) (io.ReadCloser, error) {
		call.Object = unit
		if err := d.checkDial(&call); err != nil { // its ports may have changed
			return nil, err
		}
		return d.dialRunning(ctx, call)
	})
}

func (d *declared) dialRunning(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	s := d.status(call.Object)
	if unitstatus.Stranded(s) {
		conflict := d.dialConflict(call.Object, s.Data().Unavailable)
		conflict.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: agentapi.DataUnavailableCause, Message: s.Data().Reason}}
		return nil, conflict
	}
	if drains(call.Object, s) {
		return nil, d.dialRefusal(call.Object, agentapi.DrainingCause, "the unit is stopping, and takes no new connections")
	}
	if s.Phase != agent.Running && !d.reachesStandIn(&call) {
		return nil, d.dialConflict(call.Object, fmt.Sprintf("the unit is %s, and can be dialed only while it is Running", s.Phase))
	}
	call.Query = url.Values{
		"port": {call.Query.Get("port")}, "fence": {strconv.FormatInt(s.Fence, 10)},
		agentapi.DialSetParameter: call.Query[agentapi.DialSetParameter], // nil omits it
	}
	stream, err := d.forward(ctx, http.MethodPost, duplex.DialSubresource, &call)
	if failure, ok := errors.AsType[*apierrors.StatusError](err); ok && failure.ErrStatus.Code == agentapi.StatusRefused {
		failure.ErrStatus.Code, failure.ErrStatus.Reason = http.StatusBadGateway, duplex.ReasonRefused
	}
	return stream, err
}

// reachesStandIn reports whether a held run serves a dial. Only a set's dial may reach a unit other than the one that it names.
func (d *declared) reachesStandIn(call *kind.Call) bool {
	return call.Query.Has(agentapi.DialSetParameter) && unitstatus.HasStandIn(d.status(call.Object))
}

// checkDial checks a request against the unit's declaration, and against its own preconditions.
func (d *declared) checkDial(call *kind.Call) error {
	if call.Input == nil {
		return apierrors.NewBadRequest(duplex.DialSubresource + " needs a stream: use the Dial method of client.For, or a WebSocket")
	}
	unit, s := call.Object, d.status(call.Object)
	if uid := call.Query.Get("uid"); uid != "" && uid != string(unit.GetUID()) {
		return d.dialConflict(unit, fmt.Sprintf("the unit's UID is %s, not %s", unit.GetUID(), uid))
	}
	if call.Query.Has(agentapi.DialSetParameter) && unit.GetLabels()[agent.ClaimLabel] != "" {
		return d.dialRefusal(unit, agentapi.ClaimedCause, "the unit is claimed, and no longer serves its set")
	}
	ports := unitstatus.Extended(s).Ports
	if !unitstatus.Holds(s) {
		needs, err := d.needs(unit)
		if err != nil {
			return err
		}
		ports = needs.Ports
	}
	var names []string
	for _, port := range ports {
		if !port.UDP {
			names = append(names, port.Name)
		}
	}
	if name := call.Query.Get("port"); !slices.Contains(names, name) {
		return apierrors.NewBadRequest(fmt.Sprintf("%s %s has no TCP port %q: it has %q", d.Units.Name, unit.GetName(), name, names))
	}
	// This is last, so that port-forward can check everything else without a connection.
	if fence := call.Query.Get("fence"); fence != "" && fence != strconv.FormatInt(s.Fence, 10) {
		return d.dialConflict(unit, fmt.Sprintf("the unit's fence is %d, not %s", s.Fence, fence))
	}
	return nil
}

func (d *declared) dialConflict(unit kind.Instance, why string) *apierrors.StatusError {
	conflict := apierrors.NewConflict(d.Units.GroupResource(), unit.GetName(), errors.New(why))
	conflict.ErrStatus.Message = fmt.Sprintf("cannot dial %s %s: %s", d.Units.Name, unit.GetName(), why)
	return conflict
}

func (d *declared) dialRefusal(unit kind.Instance, cause metav1.CauseType, why string) error {
	conflict := d.dialConflict(unit, why)
	conflict.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: cause}}
	return conflict
}

// dialUnavailable reports that a unit is unreachable. Its code is not 503, after which a client leaves this member and ends its watches.
func dialUnavailable(message string) error {
	failure := apierrors.NewServiceUnavailable(message)
	failure.ErrStatus.Code = http.StatusBadGateway
	return failure
}
