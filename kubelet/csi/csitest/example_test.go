package csitest_test

import (
	"context"
	"fmt"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
)

func ExampleStorage_SetFault() {
	dir, err := os.MkdirTemp("", "csitest")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = os.RemoveAll(dir) }()
	storage := csitest.New(csitest.Config{Dir: dir})
	request := &csi.CreateVolumeRequest{Name: "data", VolumeCapabilities: []*csi.VolumeCapability{{
		AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
	}}}

	// The volume is created, but the response is lost, so the caller has to retry.
	storage.SetFault(func(_ context.Context, _ csitest.Call, done bool) error {
		if done {
			return status.Error(codes.Unavailable, "the connection is gone")
		}
		return nil
	})
	_, err = storage.CreateVolume(context.Background(), request)
	fmt.Println(status.Code(err), len(storage.Volumes()))
	storage.SetFault(nil)
	_, err = storage.CreateVolume(context.Background(), request)
	fmt.Println(status.Code(err), len(storage.Volumes()))
	fmt.Println(storage.Calls())
	// Output:
	// Unavailable 1
	// OK 1
	// [CreateVolume data CreateVolume data]
}
