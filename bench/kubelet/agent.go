package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/keelson-dev/keelson"
)

const nodeName = "node"

// agent is a binary that runs a node's pods.
type agent struct {
	name string
	// command prepares dir, and returns the binary and its arguments.
	command func(ctx context.Context, o options, cluster *keelson.Cluster, dir string) ([]string, error)
}

func keelsonCommand(ctx context.Context, o options, cluster *keelson.Cluster, dir string) ([]string, error) {
	hash, err := cluster.CAHash(ctx)
	if err != nil {
		return nil, err
	}
	token, err := cluster.JoinToken(ctx, time.Hour)
	return []string{
		o.node, "--join", cluster.URL(), "--ca-hash", hash, "--token", token, "--name", nodeName, "--address", o.address,
		"--data-dir", dir, "--runtime", "unix://" + o.runtime, "--eviction-hard", "memory.available<100Mi",
	}, err
}

// upstreamConfig takes the runtime's socket. The feature gate lets the kubelet start where it may not lower its OOM score.
const upstreamConfig = `
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://%s
cgroupRoot: /keelson-bench
evictionHard: {memory.available: 100Mi}
failCgroupV1: false
failSwapOn: false
featureGates: {KubeletInUserNamespace: true}
volumePluginDir: /var/lib/kubelet-plugins
`

func upstreamCommand(ctx context.Context, o options, cluster *keelson.Cluster, dir string) ([]string, error) {
	kubeconfig, err := cluster.Kubeconfig(ctx)
	if err != nil {
		return nil, err
	}
	kubeconfigPath, configPath := filepath.Join(dir, "kubeconfig"), filepath.Join(dir, "config.yaml")
	if err := kubeconfig.Write(kubeconfigPath); err != nil {
		return nil, err
	}
	return []string{
		o.kubelet, "--kubeconfig", kubeconfigPath, "--config", configPath, "--root-dir", filepath.Join(dir, "root"),
		"--hostname-override", nodeName, "--node-ip", o.address,
	}, os.WriteFile(configPath, fmt.Appendf(nil, upstreamConfig, o.runtime), 0o600)
}
