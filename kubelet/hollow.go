package kubelet

import "github.com/keelson-dev/keelson/internal/node/podstate"

// HollowPod simulates a pod on a simulated node. It runs the kubelet's own decision logic against a simulated container
// runtime, so the pod goes through the same statuses as under a real kubelet. It uses no goroutines, files or
// processes, so one simulation can hold tens of thousands of pods.
//
// Probes and lifecycle hooks succeed immediately, volumes are always available, and the node never runs out of
// resources. Where these matter, use a [Kubelet] with the fake runtime from package runtimetest.
//
// Its method Live advances the simulation, and WriteStatus reports the result. A HollowPod is not safe for concurrent use.
type HollowPod = podstate.HollowPod

// HollowConfig configures the addresses and container behavior of a [HollowPod].
type HollowConfig = podstate.HollowConfig

// HollowProcess describes how a container of a [HollowPod] behaves. The zero value starts immediately and runs until it is stopped.
type HollowProcess = podstate.HollowProcess

// HollowStep is the result of advancing a [HollowPod].
type HollowStep = podstate.HollowStep

// NewHollowPod returns a HollowPod that has not started any containers.
func NewHollowPod(cfg HollowConfig) *HollowPod { return podstate.NewHollowPod(cfg) }
