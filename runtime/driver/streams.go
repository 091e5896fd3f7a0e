package driver

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"net/netip"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// maxExecOutput is how much of each stream ExecSync keeps, as in containerd.
const maxExecOutput = 16 << 20

// ExecSync implements CRI for tasks that are an Execer.
func (r *Runtime) ExecSync(ctx context.Context, id string, command []string, timeout time.Duration) (stdout, stderr []byte, err error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	var out, errs limitedBuffer
	err = r.StreamExec(ctx, id, command, kruntime.Streams{Stdout: &out, Stderr: &errs})
	return out.buffer.Bytes(), errs.buffer.Bytes(), err
}

type limitedBuffer struct{ buffer bytes.Buffer }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.buffer.Write(p[:min(len(p), maxExecOutput-b.buffer.Len())])
	return len(p), nil
}

// StreamExec implements runtime.Streamer for tasks that are an Execer. Stdout and Stderr are never nil for the task.
func (r *Runtime) StreamExec(ctx context.Context, id string, command []string, streams kruntime.Streams) error {
	t, err := r.runningTask(ctx, id)
	if err != nil {
		return err
	}
	execer, ok := t.Task.(Execer)
	if !ok {
		return r.unsupported("exec")
	}
	if len(command) == 0 {
		return status.Error(codes.InvalidArgument, "no command to execute")
	}
	if streams.Stdout == nil {
		streams.Stdout = io.Discard
	}
	if streams.Stderr == nil {
		streams.Stderr = io.Discard
	}
	whileRunning, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.alive, cancel)()
	code, err := execer.Exec(whileRunning, command, streams)
	switch {
	case err == nil && code == 0:
		return nil
	case ctx.Err() != nil:
		return contextError(ctx)
	case whileRunning.Err() != nil:
		return &kruntime.ExitError{Code: codeKilled}
	case err != nil:
		return status.Errorf(codes.Unknown, "exec %s: %v", command[0], err)
	}
	return &kruntime.ExitError{Code: code}
}

// StreamAttach implements runtime.Streamer. It is not supported.
func (r *Runtime) StreamAttach(context.Context, string, kruntime.Streams) error {
	return status.Errorf(codes.Unimplemented, "runtime %s does not support attach: use kubectl logs --follow", r.config.Name)
}

// StreamPortForward implements runtime.Streamer. It connects to the pod's address, or to loopback if the pod has the node's.
func (r *Runtime) StreamPortForward(ctx context.Context, sandboxID string, port int32, stream io.ReadWriteCloser) error {
	defer stream.Close()
	p, err := r.findPod(ctx, sandboxID)
	if err != nil {
		return err
	}
	record := p.record.Load()
	if record.Stopped {
		return status.Errorf(codes.FailedPrecondition, "sandbox %s is not ready", sandboxID)
	}
	host := cmp.Or(record.Address, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host.String(), strconv.Itoa(int(port))))
	if err != nil {
		return status.Errorf(codes.Unavailable, "forward port %d: %v", port, err)
	}
	duplex.Forward(ctx, stream, conn)
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	return nil
}
