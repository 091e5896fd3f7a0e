package nodeproxy

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/coder/websocket"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/internal/conn/linger"
	"github.com/keelson-dev/keelson/internal/conn/spdyclient"
)

// featureWebSockets is in the declared features of a node whose kubelet serves stream.Protocol itself.
const featureWebSockets = "ExtendWebSocketsToKubelet"

// protocolCommand is the SPDY protocol of exec and attach.
const protocolCommand = "v4.channel.k8s.io"

// The channels of stream.Protocol: the first byte of each message.
const (
	channelStdin byte = iota
	channelStdout
	channelStderr
	channelError
	channelResize
	channelClose byte = 255
)

// drainTime is how long a command may keep processing the input of a client that has closed its WebSocket cleanly.
const drainTime = time.Minute

// translate serves exec or attach to a WebSocket client over a SPDY connection to the kubelet. It returns errors as ServeHTTP does.
func (p *Proxy) translate(w http.ResponseWriter, r *http.Request, t target) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	resp, err := p.openSPDY(ctx, t, protocolCommand)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	socket, err := linger.Accept(w, r, stream.Protocol)
	if err != nil {
		return nil // the client has been told
	}
	socket.SetReadLimit(-1) // messages are copied as they arrive

	ends := spdyclient.Ends{TTY: t.args.Has("tty")}
	inputs := map[byte]*io.PipeWriter{}
	if t.args.Has("input") {
		ends.Stdin, inputs[channelStdin] = io.Pipe()
	}
	if ends.TTY {
		ends.Sizes, inputs[channelResize] = io.Pipe()
	}
	status := channelWriter{r.Context(), socket, channelError}
	first := status
	if t.args.Has("error") {
		first.channel = channelStderr
		ends.Stderr = first
	}
	if t.args.Has("output") {
		first.channel = channelStdout
		ends.Stdout = first
	}
	_, _ = first.Write(nil) // tells the client that the connection is ready

	closeInputs := func() {
		for _, in := range inputs {
			_ = in.Close()
		}
	}
	reading := make(chan struct{})
	go func() {
		defer close(reading)
		defer cancel()
		err := readChannels(r.Context(), socket, inputs)
		closeInputs()
		if websocket.CloseStatus(err) != -1 && ends.Stdin != nil && !ends.TTY {
			select {
			case <-ctx.Done():
			case <-time.After(drainTime):
			}
		}
	}()
	outcome, err := spdyclient.Command(&http.Client{Transport: opened{resp}}, resp.Request, ends)
	if err != nil {
		outcome, _ = json.Marshal(apierrors.NewInternalError(err).Status())
	}
	cancel()
	closeInputs()
	_, _ = status.Write(outcome)
	socket.Close(websocket.StatusNormalClosure, "", reading)
	<-reading
	return nil
}

// readChannels copies a client's messages to the pipes of their channels, and returns why the connection ended.
func readChannels(ctx context.Context, socket *linger.Socket, inputs map[byte]*io.PipeWriter) error {
	for {
		_, message, err := socket.Reader(ctx)
		if err != nil {
			return err
		}
		var channel [1]byte
		if _, err := io.ReadFull(message, channel[:]); err != nil {
			continue // it is empty, or the next read fails too
		}
		if in := inputs[channel[0]]; in != nil {
			_, _ = io.Copy(in, message)
		} else if channel[0] == channelClose {
			if _, err := io.ReadFull(message, channel[:]); err == nil && inputs[channel[0]] != nil {
				_ = inputs[channel[0]].Close()
			}
		}
		if _, err := io.Copy(io.Discard, message); err != nil {
			return err
		}
	}
}

// channelWriter sends each write as one message of a channel.
type channelWriter struct {
	ctx     context.Context
	socket  *linger.Socket
	channel byte
}

func (c channelWriter) Write(p []byte) (int, error) {
	return len(p), c.socket.Write(c.ctx, websocket.MessageBinary, append([]byte{c.channel}, p...))
}

// opened is a transport for a request that already has its response.
type opened struct{ resp *http.Response }

func (o opened) RoundTrip(*http.Request) (*http.Response, error) { return o.resp, nil }
