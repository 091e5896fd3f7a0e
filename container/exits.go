package container

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// How often the running containers are listed. Events can be lost, and some runtimes have none.
const (
	listInterval           = 200 * time.Millisecond
	listIntervalWithEvents = 2 * time.Second
)

// exits tells runs when their containers may have exited, with one stream of events and one list for all of them.
type exits struct {
	mu      sync.Mutex
	waiters map[string]chan struct{} // by container ID

	added     chan struct{}
	hasEvents atomic.Bool
}

func newExits() *exits {
	return &exits{waiters: map[string]chan struct{}{}, added: make(chan struct{}, 1)}
}

// watch returns a channel that receives a value while a container is not running. It can also receive spurious values.
func (x *exits) watch(containerID string) (changed <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.waiters[containerID] = c
	rungroup.Notify(x.added)
	return c, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.waiters, containerID)
	}
}

func (x *exits) snapshot() map[string]chan struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.waiters)
}

func (x *exits) run(ctx context.Context, rt kruntime.Runtime, owner string) {
	var following sync.WaitGroup
	defer following.Wait()
	following.Go(func() { x.followEvents(ctx, rt) })
	filter := &runtimeapi.ContainerFilter{
		LabelSelector: map[string]string{ownerLabel: owner},
		State:         &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
	}
	for {
		if len(x.snapshot()) == 0 {
			select {
			case <-x.added:
			case <-ctx.Done():
			}
		}
		interval := listInterval
		if x.hasEvents.Load() {
			interval = listIntervalWithEvents
		}
		if !rungroup.Sleep(ctx, interval) {
			return
		}
		waiters := x.snapshot()
		running, err := rt.ListContainers(ctx, filter)
		if err != nil { // the check of the runtime's health reports it
			continue
		}
		for _, c := range running {
			delete(waiters, c.Id)
		}
		for _, waiter := range waiters {
			rungroup.Notify(waiter)
		}
	}
}

func (x *exits) followEvents(ctx context.Context, rt kruntime.Runtime) {
	events := make(chan *runtimeapi.ContainerEventResponse)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer close(events)
	reading.Go(func() {
		for event := range events {
			x.mu.Lock()
			waiter := x.waiters[event.ContainerId]
			x.mu.Unlock()
			if event.ContainerEventType == runtimeapi.ContainerEventType_CONTAINER_STOPPED_EVENT {
				rungroup.Notify(waiter)
			}
		}
	})
	for {
		err := rt.GetContainerEvents(ctx, events, func(runtimeapi.RuntimeService_GetContainerEventsClient) { x.hasEvents.Store(true) })
		x.hasEvents.Store(false)
		if status.Code(err) == codes.Unimplemented || !rungroup.Sleep(ctx, retryDelay) {
			return
		}
	}
}
