package streaming

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/coder/websocket"

	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// Each port takes two channels. A channel is one byte, which in the base64 protocol is an ASCII character from '0' on.
const (
	maxPorts     = 127
	maxTextPorts = 40
)

// offers reports whether a WebSocket request lists a subprotocol.
func offers(r *http.Request, protocol string) bool {
	for name := range strings.SplitSeq(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), ",") {
		if strings.TrimSpace(name) == protocol {
			return true
		}
	}
	return false
}

// portsIn reads the query parameter "port", which may be repeated and may be a comma-separated list.
func portsIn(r *http.Request, limit int) ([]uint16, error) {
	values := r.URL.Query()["port"]
	if len(values) == 0 {
		return nil, errors.New(`query parameter "port" is required`)
	}
	var ports []uint16
	for text := range strings.SplitSeq(strings.Join(values, ","), ",") {
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil || port == 0 {
			return nil, fmt.Errorf("port %q: want 1 to 65535", text)
		}
		ports = append(ports, uint16(port))
	}
	if len(ports) > limit {
		return nil, fmt.Errorf("%d ports: one connection forwards at most %d", len(ports), limit)
	}
	return ports, nil
}

// servePortChannels forwards one connection to each port of the request, until all have ended or the client is gone. The nth
// port has channel 2n for data and 2n+1 for an error. The first message of both is the port, in two bytes, little-endian.
func servePortChannels(w http.ResponseWriter, r *http.Request, forward Forward) {
	protocol, limit := ProtocolV4, maxPorts
	switch {
	case offers(r, ProtocolV4), r.Header.Get("Sec-WebSocket-Protocol") == "":
	case offers(r, protocolV4Text):
		protocol, limit = protocolV4Text, maxTextPorts
	default:
		http.Error(w, fmt.Sprintf("want the subprotocol %s, %s or %s", ProtocolTunnel, ProtocolV4, protocolV4Text), http.StatusBadRequest)
		return
	}
	ports, err := portsIn(r, limit)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	conn, err := linger.Accept(w, r, protocol)
	if err != nil {
		return // Accept has responded
	}
	defer conn.CloseNow()
	conn.SetReadLimit(maxMessage)
	messages := frames{conn, protocol == protocolV4Text}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	for channel := range 2 * len(ports) {
		if messages.write(ctx, byte(channel), binary.LittleEndian.AppendUint16(nil, ports[channel/2])) != nil {
			return
		}
	}

	inputs := make([]*io.PipeWriter, len(ports))
	var forwarding sync.WaitGroup
	for i, port := range ports {
		stream := &portChannel{Writer: output{ctx, messages, byte(2 * i)}}
		stream.input, inputs[i] = io.Pipe()
		forwarding.Go(func() {
			defer func() { _ = stream.Close() }()
			if err := forward(ctx, int32(port), stream); isFailure(err) {
				_, _ = fmt.Fprintf(output{ctx, messages, byte(2*i + 1)}, "error forwarding port %d: %v", port, err)
			}
		})
	}
	giveUp := newDrain(cancel)
	defer giveUp.stop()
	reading := make(chan struct{})
	go func() {
		defer close(reading)
		giveUp.await(ctx, demultiplex(ctx, messages, inputs))
		cancel()
	}()
	forwarding.Wait()
	conn.Close(websocket.StatusNormalClosure, "", reading)
	cancel()
	<-reading
}

// demultiplex passes the client's data to the ports until the connection ends, and returns why it did.
func demultiplex(ctx context.Context, messages frames, inputs []*io.PipeWriter) error {
	for _, input := range inputs {
		defer func() { _ = input.Close() }()
	}
	for {
		channel, data, err := messages.read(ctx)
		if err != nil {
			return err
		}
		if i := int(channel / 2); channel%2 == 0 && i < len(inputs) && len(data) > 0 {
			_, _ = inputs[i].Write(data) // fails once that port's connection is closed; the others continue
		}
	}
}

// portChannel is the data channel of one port. The protocol can't close a channel, so Close only ends the input.
type portChannel struct {
	io.Writer
	input *io.PipeReader
}

func (c *portChannel) Read(p []byte) (int, error) { return c.input.Read(p) }
func (c *portChannel) Close() error               { return c.input.Close() }
