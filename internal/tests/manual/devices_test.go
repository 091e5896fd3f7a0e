package manual_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/devices"
)

// The code of docs/devices.md.

type gpus struct{}

func (gpus) Prepare(_ context.Context, claim *resourcev1.ResourceClaim) ([]devices.Device, error) {
	var ready []devices.Device
	for _, d := range claim.Status.Allocation.Devices.Results {
		if d.Driver == "gpu.example.com" {
			ready = append(ready, devices.Device{Requests: []string{d.Request}, Env: map[string]string{"GPU": d.Device}})
		}
	}
	return ready, nil
}

func (gpus) Unprepare(context.Context, devices.Claim) error { return nil }

func withGPUs() keelson.Config {
	return keelson.Config{Nodes: []keelson.NodeConfig{{
		Name: "rack-1", Kubelet: kubelet.Config{DeviceDrivers: map[string]devices.Driver{"gpu.example.com": gpus{}}},
	}}}
}

// TestDevices applies the page's manifest, whose pod succeeds only if it is given the right device.
func TestDevices(t *testing.T) {
	cluster := start(t, withGPUs())
	manifest, err := os.ReadFile("testdata/devices.yaml")
	require.NoError(t, err)
	page, err := os.ReadFile("../../../docs/devices.md")
	require.NoError(t, err)
	require.Contains(t, string(page), string(manifest))
	ctx, c := t.Context(), cluster.Client()
	_, err = client.Apply(ctx, c, cluster.Kinds(), manifest)
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	w, err := client.For(c, kind.Pod).Watch(ctx, client.InNamespace("default"), client.FromRevision(0))
	require.NoError(t, err)
	defer func() { require.NoError(t, w.Close()) }()
	for phase := corev1.PodPending; phase != corev1.PodSucceeded; {
		e, err := w.Next(ctx)
		require.NoError(t, err)
		if p, ok := e.Object.(*corev1.Pod); ok {
			phase = p.Status.Phase
			require.NotEqual(t, corev1.PodFailed, phase, "its program found another device than gpu-1: %+v", p.Status)
		}
	}
}
