package devices

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	resourcev1 "k8s.io/api/resource/v1"
	drav1 "k8s.io/kubelet/pkg/apis/dra/v1"
)

// errNoAnswer means that a driver's response omits a claim.
var errNoAnswer = errors.New("the driver's response omits the claim")

// program is an external driver, reached through a socket.
type program struct {
	conn   *grpc.ClientConn
	client drav1.DRAPluginClient
}

// Prepare implements Driver.
func (p *program) Prepare(ctx context.Context, claim *resourcev1.ResourceClaim) ([]Device, error) {
	uid := string(claim.UID)
	out, err := p.client.NodePrepareResources(ctx, &drav1.NodePrepareResourcesRequest{Claims: []*drav1.Claim{{Namespace: claim.Namespace, Name: claim.Name, Uid: uid}}})
	if err != nil {
		return nil, err
	}
	answer := out.GetClaims()[uid]
	switch {
	case answer == nil:
		return nil, errNoAnswer
	case answer.Error != "":
		return nil, errors.New(answer.Error)
	}
	var ready []Device
	for _, d := range answer.Devices {
		ready = append(ready, Device{Requests: d.RequestNames, CDI: d.CdiDeviceIds, Pool: d.PoolName, Name: d.DeviceName})
	}
	return ready, nil
}

// Unprepare implements Driver.
func (p *program) Unprepare(ctx context.Context, claim Claim) error {
	uid := string(claim.UID)
	out, err := p.client.NodeUnprepareResources(ctx, &drav1.NodeUnprepareResourcesRequest{Claims: []*drav1.Claim{{Namespace: claim.Namespace, Name: claim.Name, Uid: uid}}})
	if err != nil {
		return err
	}
	answer, ok := out.GetClaims()[uid]
	switch {
	case !ok:
		return errNoAnswer
	case answer.GetError() != "":
		return errors.New(answer.GetError())
	}
	return nil
}
