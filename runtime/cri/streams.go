package cri

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/conn/spdyclient"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// protocolPorts is the protocol with a pair of streams for each forwarded port.
const protocolPorts = "portforward.k8s.io"

var _ kruntime.Streamer = (*Runtime)(nil)

// StreamExec implements runtime.Streamer using the runtime's streaming server. When ctx is done, the connection is
// closed and the runtime decides what happens to the command: containerd and CRI-O leave it running if it does not read
// its input.
//
// If the runtime returns no streaming URL, StreamExec can still run commands that need neither stdin nor a terminal,
// but their output is delivered only when they exit.
func (r *Runtime) StreamExec(ctx context.Context, id string, cmd []string, streams kruntime.Streams) error {
	answer, err := r.Exec(ctx, &runtimeapi.ExecRequest{
		ContainerId: id, Cmd: cmd, Tty: streams.TTY,
		Stdin: streams.Stdin != nil, Stdout: streams.Stdout != nil, Stderr: streams.Stderr != nil && !streams.TTY,
	})
	if status.Code(err) == codes.Unimplemented && streams.Stdin == nil && !streams.TTY {
		stdout, stderr, err := r.ExecSync(ctx, id, cmd, 0)
		for _, out := range []struct {
			to   io.Writer
			data []byte
		}{{streams.Stdout, stdout}, {streams.Stderr, stderr}} {
			if out.to != nil {
				_, _ = out.to.Write(out.data)
			}
		}
		return err
	}
	if err != nil {
		return err
	}
	return r.carry(ctx, answer.GetUrl(), streams)
}

// StreamAttach implements runtime.Streamer using the runtime's streaming server. See [Runtime.StreamExec].
func (r *Runtime) StreamAttach(ctx context.Context, id string, streams kruntime.Streams) error {
	answer, err := r.Attach(ctx, &runtimeapi.AttachRequest{
		ContainerId: id, Tty: streams.TTY,
		Stdin: streams.Stdin != nil, Stdout: streams.Stdout != nil, Stderr: streams.Stderr != nil && !streams.TTY,
	})
	if err != nil {
		return err
	}
	return r.carry(ctx, answer.GetUrl(), streams)
}

// StreamPortForward implements runtime.Streamer using the runtime's streaming server. See [Runtime.StreamExec].
func (r *Runtime) StreamPortForward(ctx context.Context, sandboxID string, port int32, stream io.ReadWriteCloser) error {
	defer func() { _ = stream.Close() }()
	if port < 1 || port > 65535 {
		return status.Errorf(codes.InvalidArgument, "port %d: want 1 to 65535", port)
	}
	answer, err := r.PortForward(ctx, &runtimeapi.PortForwardRequest{PodSandboxId: sandboxID, Port: []int32{port}})
	if err != nil {
		return err
	}
	headers := http.Header{"Port": {strconv.Itoa(int(port))}, "Requestid": {"0"}}
	var why strings.Builder
	err = dial(ctx, answer.GetUrl(), func(hc *http.Client, request *http.Request) error {
		return spdyclient.Join(hc, request, protocolPorts,
			spdyclient.Stream{Type: "error", Header: headers, To: &why},
			spdyclient.Stream{Type: "data", Header: headers, From: stream, To: stream, Ended: func() { _ = stream.Close() }})
	})
	if why.Len() > 0 && ctx.Err() == nil {
		return status.Error(codes.Unavailable, why.String())
	}
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		return nil // the rest has no reader
	}
	return err
}

// dial calls talk to connect to the streaming URL that the runtime has returned.
func dial(ctx context.Context, address string, talk func(*http.Client, *http.Request) error) error {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return status.Errorf(codes.Internal, "the runtime's streaming server is at %q: want an URL", address)
	}
	if u.Scheme == "" { // cri-dockerd returns //HOST:PORT/PATH
		u.Scheme = "http"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), nil)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	// The server is on this machine, so proxies in the environment are ignored.
	err = talk(&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, request)
	switch {
	case ctx.Err() != nil:
		return status.FromContextError(ctx.Err()).Err()
	case errors.Is(err, spdyclient.ErrOutput):
		return status.Error(codes.Canceled, err.Error())
	case err != nil:
		return status.Errorf(codes.Unavailable, "the runtime's streaming server at %s: %v", u.Host, err)
	}
	return nil
}

// carry connects a command's standard streams to those of a URL, until the command has exited and its output has been written.
func (r *Runtime) carry(ctx context.Context, address string, streams kruntime.Streams) error {
	ends := spdyclient.Ends{Stdin: streams.Stdin, Stdout: streams.Stdout, Stderr: streams.Stderr, TTY: streams.TTY}
	if streams.TTY && streams.Resize != nil {
		resizing, end := context.WithCancel(ctx)
		defer end()
		ends.Sizes = sizes(func() (kruntime.TerminalSize, error) { return streams.Resize(resizing) })
	}
	var outcome []byte
	if err := dial(ctx, address, func(hc *http.Client, request *http.Request) (err error) {
		outcome, err = spdyclient.Command(hc, request, ends)
		return err
	}); err != nil {
		return err
	}
	return ended(outcome)
}

// sizes encodes terminal sizes as a stream: each Read returns one.
type sizes func() (kruntime.TerminalSize, error)

func (next sizes) Read(p []byte) (int, error) {
	size, err := next()
	if err != nil {
		return 0, err
	}
	data, err := json.Marshal(size)
	return copy(p, data), err
}

// ended reads a command's exit status, a metav1.Status.
func ended(outcome []byte) error {
	var st metav1.Status
	if err := json.Unmarshal(outcome, &st); err != nil {
		return status.Errorf(codes.Internal, "the command's outcome is %.100q: want a Status", outcome)
	}
	if st.Status == metav1.StatusSuccess {
		return nil
	}
	if st.Details != nil {
		for _, cause := range st.Details.Causes {
			if code, err := strconv.Atoi(cause.Message); cause.Type == "ExitCode" && err == nil {
				return &kruntime.ExitError{Code: code}
			}
		}
	}
	return status.Error(codes.Unknown, strings.TrimSpace(st.Message))
}
