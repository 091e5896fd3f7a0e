//go:build unix

package kubelet_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// registryRuntime pulls the images of private.example with one password only.
type registryRuntime struct {
	*runtimetest.Runtime
	pulls atomic.Int32
}

func (r *registryRuntime) PullImage(ctx context.Context, spec *runtimeapi.ImageSpec, auth *runtimeapi.AuthConfig, sandbox *runtimeapi.PodSandboxConfig) (string, error) {
	if strings.HasPrefix(spec.GetImage(), "private.example/") && auth.GetPassword() != "right" {
		return "", errors.New("unauthorized")
	}
	r.pulls.Add(1)
	return r.Runtime.PullImage(ctx, spec, auth, sandbox)
}

func pullOutcome(n *tunedNode, name, image, policy, secret string) string {
	if secret != "" {
		secret = "imagePullSecrets: [{name: " + secret + "}]\n"
	}
	n.run(podOf(name, secret+`containers: [{name: main, image: "`+image+`", imagePullPolicy: `+policy+`}]`))
	p := n.wait(name, func(p *corev1.Pod) bool {
		statuses := p.Status.ContainerStatuses
		return ready(p) || (len(statuses) > 0 && statuses[0].State.Waiting != nil && statuses[0].State.Waiting.Message != "")
	})
	if ready(p) {
		return "Ready"
	}
	return p.Status.ContainerStatuses[0].State.Waiting.Reason
}

func TestAPrivateImageOnTheNodeNeedsCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := &registryRuntime{Runtime: runtimetest.New(runtimetest.Config{})}
		_, err := rt.Runtime.PullImage(t.Context(), &runtimeapi.ImageSpec{Image: "private.example/old:1"}, nil, nil)
		require.NoError(t, err)
		n := newTunedNode(t, rt.Runtime, rt, kubelet.Config{})
		for name, password := range map[string]string{"right": "right", "copy": "right", "wrong": "wrong"} {
			n.cp.Apply(fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\ntype: kubernetes.io/dockercfg\nstringData: {.dockercfg: '{\"private.example\": {\"username\": \"u\", \"password\": %q}}'}", name, password))
		}
		n.restart()
		const image = "private.example/app:1"
		require.Equal(t, "Ready", pullOutcome(n, "owner", image, "IfNotPresent", "right"))
		n.restart()
		require.Equal(t, "ErrImagePull", pullOutcome(n, "none", image, "IfNotPresent", ""))
		require.Equal(t, "ErrImagePull", pullOutcome(n, "wrong", image, "IfNotPresent", "wrong"))
		require.Equal(t, "ErrImageNeverPull", pullOutcome(n, "never", image, "Never", ""))
		require.Equal(t, "Ready", pullOutcome(n, "copy", image, "Never", "copy"))
		require.Equal(t, "Ready", pullOutcome(n, "preloaded", "private.example/old:1", "Never", ""))
		require.EqualValues(t, 1, rt.pulls.Load())

		require.Equal(t, "ErrImagePull", pullOutcome(n, "stuck", "private.example/late:1", "IfNotPresent", "wrong"))
		_, err = rt.Runtime.PullImage(t.Context(), &runtimeapi.ImageSpec{Image: "private.example/late:1"}, nil, nil) // an administrator imports it
		require.NoError(t, err)
		n.wait("stuck", ready)
	})
}

func TestImagesArePulledWithAProvidersCredentials(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "provider"), []byte(`#!/bin/sh
grep -q '"image":"private.example/app"' || exit 1
echo '{"apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderResponse", "cacheKeyType": "Image", "auth": {"*.example": {"password": "right"}}}'`), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "config.yaml"), []byte(`{apiVersion: kubelet.config.k8s.io/v1, kind: CredentialProviderConfig,
  providers: [{name: provider, apiVersion: credentialprovider.kubelet.k8s.io/v1, matchImages: ["*.example"], defaultCacheDuration: 1h}]}`), 0o600))
	synctest.Test(t, func(t *testing.T) {
		rt := &registryRuntime{Runtime: runtimetest.New(runtimetest.Config{})}
		n := newTunedNode(t, rt.Runtime, rt, kubelet.Config{ImageCredentialProviderConfig: filepath.Join(dir, "config.yaml"), ImageCredentialProviderBinDir: dir})
		n.restart()
		require.Equal(t, "Ready", pullOutcome(n, "first", "private.example/app:1", "IfNotPresent", ""))
		require.Equal(t, "Ready", pullOutcome(n, "second", "private.example/app:1", "Never", ""))
		require.Equal(t, "Ready", pullOutcome(n, "public", "public.example/app:1", "IfNotPresent", ""), "although the provider fails")
	})
}

func TestParallelPullsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := &registryRuntime{Runtime: runtimetest.New(runtimetest.Config{PullTime: 10 * time.Second})}
		n := newTunedNode(t, rt.Runtime, rt, kubelet.Config{MaxParallelImagePulls: 2})
		n.restart()
		for i := range 8 {
			n.run(podOf(fmt.Sprint("p", i), fmt.Sprintf(`containers: [{name: main, image: "app:%d"}]`, i/2)))
		}
		<-time.After(5 * time.Second)
		require.EqualValues(t, 2, rt.pulls.Load())
		for i := range 8 {
			n.wait(fmt.Sprint("p", i), ready)
		}
		require.EqualValues(t, 4, rt.pulls.Load(), "each image once")
	})
}
