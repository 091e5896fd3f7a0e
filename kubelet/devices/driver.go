package devices

import (
	"context"
	"slices"
	"strings"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Driver is a DRA driver that prepares devices on a node. Both methods must be idempotent: they are retried after a
// failure and may also be called again after a success.
type Driver interface {
	// Prepare prepares the devices in the claim's status.allocation that belong to this driver. The claim is shared and
	// must not be modified.
	Prepare(ctx context.Context, claim *resourcev1.ResourceClaim) ([]Device, error)

	// Unprepare undoes Prepare, including a Prepare that did not complete. The ResourceClaim may already have been
	// deleted.
	Unprepare(ctx context.Context, claim Claim) error
}

// Claim identifies a ResourceClaim.
type Claim struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
}

// Device describes how a prepared device is exposed to containers.
type Device struct {
	// Requests names the requests in the claim that the device satisfies. Empty means all of them.
	Requests []string `json:"requests,omitempty"`

	// CDI lists the device's Container Device Interface names, such as example.com/gpu=gpu-0, which the container
	// runtime uses to inject the device into containers.
	CDI []string `json:"cdi,omitempty"`

	// Env holds environment variables to set in containers, and works with any runtime. A variable of the same name in
	// the container spec takes precedence.
	Env map[string]string `json:"env,omitempty"`

	// Driver, Pool and Name identify the device as in the claim's allocation, for the pod-resources API. The Manager sets Driver.
	Driver string `json:"driver,omitempty"`
	Pool   string `json:"pool,omitempty"`
	Name   string `json:"name,omitempty"`
}

// For reports whether a container that refers to the named request of the claim gets the device. An empty name refers
// to the whole claim.
func (d *Device) For(request string) bool {
	return request == "" || len(d.Requests) == 0 || slices.ContainsFunc(d.Requests, func(r string) bool {
		base, _, _ := strings.Cut(r, "/") // REQUEST/SUBREQUEST
		return r == request || base == request
	})
}
