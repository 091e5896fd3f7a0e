package cri

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// stopSignalAnnotation holds ContainerConfig.StopSignal on containerd, which drops that field unless it implements KEP-4960. The Runtime
// then sends the signal itself, through containerd's own API on the same socket.
const stopSignalAnnotation = "runtime.keelson.dev/stop-signal"

// linuxSignal returns the number of a signal, or 0 for one that is not used to stop a process.
func linuxSignal(s runtimeapi.Signal) uint64 {
	return map[runtimeapi.Signal]uint64{
		runtimeapi.Signal_SIGNAL_SIGHUP: 1, runtimeapi.Signal_SIGNAL_SIGINT: 2, runtimeapi.Signal_SIGNAL_SIGQUIT: 3,
		runtimeapi.Signal_SIGNAL_SIGKILL: 9, runtimeapi.Signal_SIGNAL_SIGUSR1: 10, runtimeapi.Signal_SIGNAL_SIGUSR2: 12,
		runtimeapi.Signal_SIGNAL_SIGTERM: 15, runtimeapi.Signal_SIGNAL_SIGWINCH: 28,
	}[s]
}

// recordStopSignal adds stopSignalAnnotation to a request that needs it.
func (r *Runtime) recordStopSignal(q *runtimeapi.CreateContainerRequest) {
	if !r.containerd || linuxSignal(q.Config.GetStopSignal()) == 0 {
		return
	}
	q.Config = proto.CloneOf(q.Config)
	if q.Config.Annotations == nil {
		q.Config.Annotations = map[string]string{}
	}
	q.Config.Annotations[stopSignalAnnotation] = q.Config.StopSignal.String()
}

func recordedStopSignal(s *runtimeapi.ContainerStatus) (signal runtimeapi.Signal, ok bool) {
	signal = runtimeapi.Signal(runtimeapi.Signal_value[s.GetAnnotations()[stopSignalAnnotation]])
	return signal, linuxSignal(signal) != 0
}

// signalAndWait sends a running container its recorded stop signal, and waits until it exits or the grace period is over. It reports false
// if that is left to the runtime.
func (r *Runtime) signalAndWait(ctx context.Context, id string, grace time.Duration) (signaled bool, err error) {
	if !r.containerd || grace <= 0 {
		return false, nil
	}
	deadline := time.Now().Add(grace)
	for pause := 10 * time.Millisecond; time.Now().Before(deadline); pause = min(2*pause, 250*time.Millisecond) {
		response, err := r.ContainerStatus(ctx, id, false)
		if err != nil && status.Code(err) != codes.NotFound {
			return signaled, err
		}
		signal, recorded := recordedStopSignal(response.GetStatus())
		if !recorded || response.Status.State != runtimeapi.ContainerState_CONTAINER_RUNNING {
			break
		}
		if !signaled {
			if err := r.signalTask(ctx, response.Status.Id, signal); err != nil && status.Code(err) != codes.NotFound {
				return false, err
			}
			signaled = true
		}
		rungroup.Sleep(ctx, min(pause, time.Until(deadline))) // the next call reports a cancellation
	}
	return signaled, nil
}

// signalTask signals a container's first process. It encodes containerd's KillRequest by hand, to save a module for two fields.
func (r *Runtime) signalTask(ctx context.Context, id string, signal runtimeapi.Signal) error {
	const idField, signalField = 1, 3
	fields := protowire.AppendString(protowire.AppendTag(nil, idField, protowire.BytesType), id)
	fields = protowire.AppendVarint(protowire.AppendTag(fields, signalField, protowire.VarintType), linuxSignal(signal))
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(fields)

	ctx, cancel := context.WithTimeout(ctx, r.config.CallTimeout)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, "containerd-namespace", "k8s.io")
	return r.conns[0].Invoke(ctx, "/containerd.services.tasks.v1.Tasks/Kill", request, &emptypb.Empty{})
}
