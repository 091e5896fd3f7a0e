package nodeproxy

import (
	"io"
	"net/http"
	"sync"

	"github.com/coder/websocket"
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
	socket, err := accept(w, r, protocolTunnel)
	if err != nil {
		return nil // the client has been told
	}
	socket.SetReadLimit(maxMessage)
	client := websocket.NetConn(r.Context(), socket, websocket.MessageBinary)
	var both sync.WaitGroup
	for _, way := range [][2]io.ReadWriteCloser{{client, agent}, {agent, client}} {
		both.Go(func() {
			_, _ = io.Copy(way[0], way[1])
			_ = agent.Close()
			_ = client.Close()
		})
	}
	both.Wait()
	return nil
}

// maxMessage bounds a client's message, of which it makes as many as it likes.
const maxMessage = 1 << 20
