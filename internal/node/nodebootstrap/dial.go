package nodebootstrap

import (
	"cmp"
	"context"
	"hash/fnv"
	"net"
	"net/url"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	discoveredHeadStart = 250 * time.Millisecond
	redialInterval      = 500 * time.Millisecond
)

// Dial connects to the control plane at an address, with Config.Dial or as HTTPS_PROXY specifies.
//
// A discovered address may be private, so that nothing ever responds. While it is silent, Dial also tries the configured servers, and
// may return a connection to one of those: all control planes have the same name in their certificates. The discovered address has a
// head start because a configured server may accept connections although it has lost its quorum.
func (id *Identity) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	connect := id.cfg.Dial
	if connect == nil {
		connect = id.dialWithProxy
	}
	dial := func(ctx context.Context, network, actual string) (net.Conn, error) {
		conn, err := connect(ctx, network, actual)
		if err == nil {
			id.reached.Store(address, actual)
		}
		return conn, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	attempts := []hostnet.Attempt{func(ctx context.Context) (net.Conn, error) {
		defer cancel() // after a failure, the client chooses the next server
		return dial(ctx, network, address)
	}}
	for _, server := range id.cfg.Servers {
		u, err := url.Parse(server)
		if err != nil || addressOf(u) == address {
			return dial(ctx, network, address)
		}
		attempts = append(attempts, func(ctx context.Context) (net.Conn, error) {
			for delay := discoveredHeadStart; rungroup.Sleep(ctx, delay); delay = redialInterval {
				if conn, err := dial(ctx, network, addressOf(u)); err == nil {
					return conn, nil
				}
			}
			return nil, ctx.Err()
		})
	}
	return hostnet.Race(0, attempts...)(ctx)
}

// Address returns the host and port at which Client reaches its current control plane.
func (id *Identity) Address() string {
	server, _ := url.Parse(id.Client.Server()) // the client has parsed it
	address := addressOf(server)
	if actual, ok := id.reached.Load(address); ok {
		return actual.(string)
	}
	return address
}

func (id *Identity) dialAPI(ctx context.Context, network, address string) (net.Conn, error) {
	return id.Backoff.Dial(ctx, address, func(ctx context.Context) (net.Conn, error) { return id.Dial(ctx, network, address) })
}

// ordered returns the configured servers and then the discovered ones. Machines start at different ones of each, to spread the load.
func (id *Identity) ordered(discovered []string) (all []string) {
	for _, servers := range [][]string{id.cfg.Servers, discovered} {
		first := id.spread(max(1, len(servers)))
		all = slices.Concat(all, servers[first:], servers[:first])
	}
	return all
}

// Stagger returns between half and all of a delay, so that machines that have failed together do not retry together.
func (id *Identity) Stagger(delay time.Duration) time.Duration {
	return delay - delay*time.Duration(id.spread(500))/1000
}

// spread returns a number below n that depends on the machine's name.
func (id *Identity) spread(n int) int {
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(id.cfg.Joiner.Name)) // never fails
	return int(hash.Sum32() % uint32(n))
}

// addressOf returns the host and port of an http or https URL.
func addressOf(u *url.URL) string {
	port := "443"
	if u.Scheme == "http" {
		port = "80"
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
}
