package cri

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// endlessCommands is a runtime whose commands run until their call is canceled.
type endlessCommands struct {
	runtimeapi.RuntimeServiceClient
	canceled chan struct{}
}

func (e endlessCommands) ExecSync(ctx context.Context, _ *runtimeapi.ExecSyncRequest, _ ...grpc.CallOption,
) (*runtimeapi.ExecSyncResponse, error) {
	<-ctx.Done()
	close(e.canceled)
	return nil, ctx.Err()
}

func TestACommandIsNotCanceledWhileItMayBeStarting(t *testing.T) {
	for _, after := range []time.Duration{time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			commands := endlessCommands{canceled: make(chan struct{})}
			r := &Runtime{rt: commands, log: zap.NewNop()}
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(after, cancel)
			began := time.Now()
			_, _, err := r.ExecSync(ctx, "container", []string{"probe"}, time.Hour)
			require.Equal(t, codes.Canceled, status.Code(err))
			require.Equal(t, after, time.Since(began), "the caller does not wait")
			<-commands.canceled
			require.Equal(t, max(after, execStartTime), time.Since(began))
		})
	}
}
