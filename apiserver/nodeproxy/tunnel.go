package nodeproxy

import (
	"io"
	"net/http"

	"github.com/coder/websocket"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// A client that forwards ports speaks SPDY, inside a WebSocket where it can. Not all agents know the latter, Kubernetes' own among them.
// Source: KEP-4006, Transition from SPDY to WebSockets.
const (
	protocolPorts  = "portforward.k8s.io"
	protocolTunnel = "SPDY/3.1+" + protocolPorts
)

// tunnel speaks SPDY to the agent and carries it to the client in the messages of a WebSocket, until either goes. The error is as that of ServeHTTP.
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
