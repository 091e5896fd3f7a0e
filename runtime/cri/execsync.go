package cri

import (
	"context"
	"time"

	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// execStartTime is how long a runtime may take to start a command in a container. If the call is canceled during the start, containerd 1.6
// can block that container for 30 s, so that a stop which interrupts a probe hangs.
const execStartTime = 5 * time.Second

// execSync returns as soon as ctx is done, but passes that on to the runtime only once the command has had time to start.
func (r *Runtime) execSync(ctx context.Context, limit time.Duration, q *runtimeapi.ExecSyncRequest) (*runtimeapi.ExecSyncResponse, error) {
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	began := time.Now()
	running, end := context.WithCancel(context.WithoutCancel(ctx))
	var response *runtimeapi.ExecSyncResponse
	var err error
	go func() {
		defer end()
		response, err = call(running, r, "ExecSync", limit, r.rt.ExecSync, q)
	}()
	select {
	case <-running.Done():
		return response, err
	case <-ctx.Done():
		time.AfterFunc(execStartTime-time.Since(began), end)
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}
