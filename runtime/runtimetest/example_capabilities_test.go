package runtimetest_test

import (
	"context"
	"fmt"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// Package container asks a runtime for two optional interfaces. This example uses them in the same way, on a fake whose containers
// run out of memory.
func Example_optionalInterfaces() {
	ctx := context.Background()
	var rt kruntime.Runtime = runtimetest.New(runtimetest.Config{Behave: func(runtimetest.Process) runtimetest.Behavior {
		return runtimetest.Behavior{Exits: true, OOMKilled: true, CPU: 2 * time.Second, PeakMemoryBytes: 64 << 20}
	}})
	defer rt.Close(ctx)

	var can kruntime.Capabilities
	if reporter, ok := rt.(kruntime.CapabilityReporter); ok {
		can = reporter.Capabilities()
	}
	fmt.Println("limits:", can.EnforcesLimits, "images:", can.Images, "network:", can.SandboxNetwork, "outlives:", can.Outlives)

	sandbox := &runtimeapi.PodSandboxConfig{
		Metadata:    &runtimeapi.PodSandboxMetadata{Name: "build", Namespace: "default"},
		Annotations: map[string]string{kruntime.MeterAnnotation: "true"},
	}
	if can.Tethers { // its containers then stop if this process dies
		sandbox.Annotations[kruntime.TetherAnnotation] = "true"
	}
	sandboxID, err := rt.RunPodSandbox(ctx, sandbox, "")
	if err != nil {
		fmt.Println(err)
		return
	}
	config := &runtimeapi.ContainerConfig{Metadata: &runtimeapi.ContainerMetadata{Name: "main"}}
	id, err := rt.CreateContainer(ctx, sandboxID, config, sandbox)
	if err != nil {
		fmt.Println(err)
		return
	}
	if err := rt.StartContainer(ctx, id); err != nil {
		fmt.Println(err)
		return
	}
	if meter, ok := rt.(kruntime.Meter); ok {
		fmt.Println(meter.ContainerUsage(ctx, id))
	}
	// Output:
	// limits: true images: true network: true outlives: true
	// 2s 67108864 <nil>
}
