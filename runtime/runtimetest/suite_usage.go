package runtimetest

import (
	"google.golang.org/grpc/codes"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

func testUsage(b *bench) {
	meter, ok := b.rt.(kruntime.Meter)
	b.holds("the runtime must be a runtime.Meter", ok)
	next := b.watch()
	config := b.podConfig("one")
	config.Annotations[kruntime.MeterAnnotation] = "true"
	id, err := b.rt.CreateContainer(b.ctx, b.run(config), b.containerConfig("c", exiting(0)), config)
	b.ok("CreateContainer", err)
	b.ok("StartContainer", b.rt.StartContainer(b.ctx, id))
	b.exit(next, id)
	cpu, memory, err := meter.ContainerUsage(b.ctx, id)
	b.ok("ContainerUsage of an exited container", err)
	b.holds("ContainerUsage of an exited container must have its CPU time or its memory", cpu > 0 || memory > 0)
	_, _, err = meter.ContainerUsage(b.ctx, "none")
	b.code("ContainerUsage of an unknown container", codes.NotFound, err)
}
