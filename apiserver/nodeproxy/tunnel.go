package nodeproxy

import (
	"io"
	"net/http"

	"github.com/coder/websocket"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// A client that forwards ports speaks SPDY, inside a WebSocket if possible. Not all node agents support the WebSocket form; the Kubernetes
// kubelet does not. Source: KEP-4006, Transition from SPDY to WebSockets.
const (
	protocolPorts  = "portforward.k8s.io"
	protocolTunnel = "SPDY/3.1+" + protocolPorts
)

// tunnel speaks SPDY to the agent and relays it to the client in WebSocket messages, until either side disconnects. It returns errors as
// ServeHTTP does.
func (p *Proxy) tunnel(w http.ResponseWriter, r *http.Request, t target) error {
	resp, err := p.openSPDY(r.Context(), t, protocolPorts)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	agent, _ := resp.Body.(io.ReadWriteCloser)
	socket, err := linger.Accept(w, r, protocolTunnel)
	if err != nil {
		return nil // the client has been told
	}
	client := socket.Stream(r.Context())
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		duplex.Send(agent, client)
		_ = agent.Close()
	}()
	_, _ = io.Copy(client, agent)
	_ = agent.Close()
	socket.Close(websocket.StatusNormalClosure, "", sent)
	<-sent
	return nil
}
