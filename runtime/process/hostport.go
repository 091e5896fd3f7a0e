package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	udpIdle     = time.Minute // how long to wait for replies to a client
	udpClients  = 1024        // per port; further clients are dropped
	lookForPort = 50 * time.Millisecond
	lookSeldom  = time.Second
)

// errPort means that a port of the node is unavailable. It is not a failure of the isolation level that was tried.
var errPort = errors.New("hostPort")

// hostPorts forwards ports of the node to a pod's, for as long as the sandbox is ready.
type hostPorts struct {
	ctx    context.Context
	cancel context.CancelFunc
	wait   sync.WaitGroup
}

// openHostPorts binds all host ports of a pod, or none. A mapping without an address uses the node's own: if it bound all addresses of the
// machine, the pods' processes would find the port taken.
func openHostPorts(mappings []*runtimeapi.PortMapping, node, pod netip.Addr) (_ *hostPorts, err error) {
	h := &hostPorts{}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			h.close()
		}
	}()
	for _, m := range mappings {
		if m.HostPort == 0 {
			continue
		}
		addr := node
		if m.HostIp != "" {
			if addr, err = netip.ParseAddr(m.HostIp); err != nil {
				return nil, fmt.Errorf("%w %d: hostIP: %w", errPort, m.HostPort, err)
			}
			if addr.IsUnspecified() {
				addr = node
			}
		}
		at, to := netip.AddrPortFrom(addr, uint16(m.HostPort)), netip.AddrPortFrom(pod, uint16(m.ContainerPort))
		if at == to {
			continue // pods have no addresses of their own, so the process listens there itself
		}
		if err := h.open(m.Protocol, at, to); err != nil {
			return nil, fmt.Errorf("%w %d: %w", errPort, m.HostPort, err)
		}
	}
	return h, nil
}

func (h *hostPorts) close() {
	h.cancel()
	h.wait.Wait()
}

// open binds one port. If its number equals the pod's port, it is released until the pod's process listens: a process that listens on all
// addresses, as most do, could not bind it otherwise. Such a process serves the node's address by itself.
func (h *hostPorts) open(protocol runtimeapi.Protocol, at, to netip.AddrPort) error {
	var listen func() (io.Closer, func(), error)
	network := strings.ToLower(protocol.String())
	switch protocol {
	case runtimeapi.Protocol_TCP:
		listen = func() (io.Closer, func(), error) {
			l, err := new(net.ListenConfig).Listen(h.ctx, network, at.String())
			return l, func() { h.tcp(l, to) }, err
		}
	case runtimeapi.Protocol_UDP:
		listen = func() (io.Closer, func(), error) {
			c, err := new(net.ListenConfig).ListenPacket(h.ctx, network, at.String())
			return c, func() { h.udp(c, to) }, err
		}
	default:
		return fmt.Errorf("protocol %s is not possible with pods that are plain processes: want TCP or UDP", protocol)
	}

	if addressPerPod {
		// An abstract socket reserves the port against other pods even while nothing listens. It disappears with this process.
		name, err := new(net.ListenConfig).Listen(h.ctx, "unix", fmt.Sprintf("@keelson/hostport/%s/%s", network, at))
		if err != nil {
			return fmt.Errorf("listen %s %s: another pod has it", network, at)
		}
		h.wait.Go(func() {
			<-h.ctx.Done()
			name.Close()
		})
	}

	// Bind even a port that is released right away, so that a conflict fails the sandbox instead of going unnoticed.
	l, serve, err := listen()
	if err != nil {
		return err
	}
	if at.Port() != to.Port() || !addressPerPod {
		h.serve(l, serve)
		return nil
	}

	// Poll until the pod's process listens, less and less often, since it may never do so.
	if err := l.Close(); err != nil {
		return err
	}
	h.wait.Go(func() {
		for wait := lookForPort; h.ctx.Err() == nil; wait = min(wait*11/10, lookSeldom) {
			exact, everywhere := listeners(network, to)
			if everywhere {
				return // the listener covers the node's address, so there is nothing to forward
			}
			if exact {
				// The process has bound only the pod's address, which leaves the node's free.
				if l, serve, err := listen(); err == nil {
					h.serve(l, serve)
					return
				} // another process has the port, and may release it
			}
			select {
			case <-time.After(wait):
			case <-h.ctx.Done():
			}
		}
	})
	return nil
}

func (h *hostPorts) serve(l io.Closer, serve func()) {
	h.wait.Go(func() {
		defer context.AfterFunc(h.ctx, func() { l.Close() })()
		serve()
	})
}

func (h *hostPorts) tcp(l net.Listener, to netip.AddrPort) {
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(10 * time.Millisecond) // out of descriptors: some will be closed soon
			continue
		}
		h.wait.Go(func() { h.relay(c.(*net.TCPConn), to) })
	}
}

// relay copies data and EOF in both directions. If the pod does not respond, the connection is reset.
func (h *hostPorts) relay(client *net.TCPConn, to netip.AddrPort) {
	defer client.Close()
	c, err := new(net.Dialer).DialContext(h.ctx, "tcp", to.String())
	if err != nil {
		_ = client.SetLinger(0)
		return
	}
	pod := c.(*net.TCPConn)
	defer pod.Close()
	defer context.AfterFunc(h.ctx, func() { client.Close(); pod.Close() })()
	pass := func(to, from *net.TCPConn) {
		if _, err := io.Copy(to, from); err != nil {
			_ = client.SetLinger(0)
			client.Close()
			pod.Close()
		}
		_ = to.CloseWrite()
	}
	var up sync.WaitGroup
	up.Go(func() { pass(pod, client) })
	pass(client, pod)
	up.Wait()
}

// udp keeps a socket for each client, through which the pod's replies return. The socket is not connected: a process that listens on all
// addresses replies from a different address than the one it was contacted at.
func (h *hostPorts) udp(l net.PacketConn, to netip.AddrPort) {
	// Only this goroutine adds clients, so a lookup and the insertion need not share the lock. Each client's goroutine removes its own.
	var mu sync.Mutex
	clients := map[string]net.PacketConn{}
	podAddr := net.UDPAddrFromAddrPort(to)
	buf := make([]byte, 64<<10)
	for {
		n, from, err := l.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue // such as an ICMP error for an earlier reply
		}

		mu.Lock()
		pod, known := clients[from.String()], len(clients)
		mu.Unlock()
		if pod == nil {
			// Each client costs a socket and a goroutine, and source addresses are easy to forge.
			if known >= udpClients {
				continue
			}
			if pod, err = new(net.ListenConfig).ListenPacket(h.ctx, "udp", netip.AddrPortFrom(to.Addr(), 0).String()); err != nil {
				continue
			}
			mu.Lock()
			clients[from.String()] = pod
			mu.Unlock()

			// Relay the replies until the read deadline expires. Traffic in either direction extends it.
			h.wait.Go(func() {
				defer context.AfterFunc(h.ctx, func() { pod.Close() })()
				reply := make([]byte, 64<<10)
				for {
					n, by, err := pod.ReadFrom(reply)
					if err != nil {
						break
					}
					// An unconnected socket receives from any sender, and only the port identifies the pod's reply.
					if by.(*net.UDPAddr).Port != podAddr.Port {
						continue
					}
					_ = pod.SetReadDeadline(time.Now().Add(udpIdle))
					_, _ = l.WriteTo(reply[:n], from) // from the host port, where the client expects it
				}
				mu.Lock()
				delete(clients, from.String())
				mu.Unlock()
				pod.Close()
			})
		}

		// If the socket has just expired, the datagram is lost, as UDP allows. The client's next one gets a new socket.
		_ = pod.SetReadDeadline(time.Now().Add(udpIdle))
		_, _ = pod.WriteTo(buf[:n], podAddr)
	}
}
