// Dataplane forwards TCP connections with a proxy.Dataplane of its own, until it is interrupted.
//
//	go run ./examples/dataplane 127.0.0.1:8080 127.0.0.1:8081 127.0.0.1:8082
package main

import (
	"context"
	"errors"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/proxy"
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: dataplane IP:PORT BACKEND-IP:PORT...")
	}
	var addresses []netip.AddrPort
	for _, arg := range os.Args[1:] {
		address, err := netip.ParseAddrPort(arg)
		if err != nil {
			log.Fatalf("%s: %v", arg, err)
		}
		addresses = append(addresses, address)
	}
	rule := proxy.Rule{
		Name: proxy.ServicePortName{Name: "web"}, IPv6: addresses[0].Addr().Is6(), ClusterIPs: addresses[:1], Internal: addresses[1:],
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	f := newForwarder()
	defer f.Close()
	if err := f.Apply(ctx, proxy.Table{Rules: []proxy.Rule{rule}}); err != nil {
		log.Fatal(err)
	}
	<-ctx.Done()
}

// forwarder listens at each cluster IP. Apply is never called concurrently, so listeners needs no lock.
type forwarder struct {
	listeners map[netip.AddrPort]*listener
	open      context.Context // canceled by Close
	cancel    context.CancelFunc
	running   sync.WaitGroup
}

type listener struct {
	*net.TCPListener
	backends atomic.Pointer[[]netip.AddrPort]
}

func newForwarder() *forwarder {
	open, cancel := context.WithCancel(context.Background())
	return &forwarder{listeners: map[netip.AddrPort]*listener{}, open: open, cancel: cancel}
}

// Apply changes only the listeners, so open connections are not affected.
func (f *forwarder) Apply(_ context.Context, table proxy.Table) error {
	table, invalid := table.Normalize()
	errs := []error{invalid}
	wanted := map[netip.AddrPort]bool{}
	for _, rule := range table.Rules {
		external := len(rule.ExternalIPs) > 0 || rule.NodePort != 0
		if rule.Protocol != "TCP" || rule.Affinity > 0 || external {
			errs = append(errs, &proxy.RuleError{Rule: rule.Name, Err: errors.New("want TCP at cluster IPs, without affinity")})
			continue
		}
		for _, address := range rule.ClusterIPs {
			wanted[address] = true
			if err := f.listen(address, rule.Internal); err != nil {
				errs = append(errs, &proxy.RuleError{Rule: rule.Name, Err: err})
			}
		}
	}

	for address, l := range f.listeners {
		if !wanted[address] {
			l.Close()
			delete(f.listeners, address)
		}
	}
	return errors.Join(errs...)
}

func (f *forwarder) listen(address netip.AddrPort, backends []netip.AddrPort) error {
	if l := f.listeners[address]; l != nil {
		l.backends.Store(&backends)
		return nil
	}
	socket, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
	if err != nil {
		return err
	}
	l := &listener{TCPListener: socket}
	l.backends.Store(&backends)
	f.listeners[address] = l

	f.running.Go(func() {
		for {
			switch client, err := l.AcceptTCP(); {
			case err == nil:
				f.running.Go(func() { f.forward(client, *l.backends.Load()) })
			case errors.Is(err, net.ErrClosed):
				return
			default: // such as a lack of file descriptors
				time.Sleep(100 * time.Millisecond)
			}
		}
	})
	return nil
}

func (f *forwarder) forward(client *net.TCPConn, backends []netip.AddrPort) {
	defer client.Close()
	if len(backends) == 0 {
		return
	}
	dialer := net.Dialer{Timeout: 5 * time.Second}
	backend, err := dialer.DialTCP(f.open, "tcp", netip.AddrPort{}, backends[rand.IntN(len(backends))])
	if err != nil {
		return
	}
	abort := func() {
		client.Close()
		backend.Close()
	}
	defer abort()
	defer context.AfterFunc(f.open, abort)()

	// Each direction ends by itself, so that a client that has finished sending still gets its response.
	relay := func(to, from *net.TCPConn) {
		if _, err := io.Copy(to, from); err != nil || to.CloseWrite() != nil {
			abort()
		}
	}
	var directions sync.WaitGroup
	directions.Go(func() { relay(backend, client) })
	directions.Go(func() { relay(client, backend) })
	directions.Wait()
}

// Close ends all connections, and waits for their goroutines.
func (f *forwarder) Close() error {
	f.cancel()
	for _, l := range f.listeners {
		l.Close()
	}
	f.running.Wait()
	return nil
}
