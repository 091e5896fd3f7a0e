package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

func (p *Program) portForwardCommand() *cobra.Command {
	kinds := p.unitKinds(duplex.DialSubresource)
	cmd := &cobra.Command{
		Use:   "port-forward [KIND/]NAME [LOCAL:]PORT...",
		Short: "Forward local ports to the TCP ports of a running " + kinds[0].Name,
		Long: "Forward local ports to the TCP ports of a running " + kinds[0].Name + `, or of another KIND that agents run,
until SIGINT or SIGTERM. PORT is the name of a port. Without the number LOCAL, a free one is used.`,
		Example: p.example("$0 port-forward shop 8080:http", "$0 port-forward "+singular(kinds[0])+"/shop -n team http metrics"),
		Args:    arguments(2, math.MaxInt),
	}
	address := cmd.Flags().String("address", "localhost",
		"`IP` address to listen at, or localhost for 127.0.0.1 and ::1; all clients that reach it share your access")
	return p.remoteCommand(p.completeObjects(withNamespace(cmd), kinds), func(ctx context.Context, r *remote, args []string) error {
		k, name, err := p.findUnit(kinds, args[0])
		if err != nil {
			return err
		}
		f := &portForwarder{client: r.client, kind: k, namespace: r.namespaceOf(k), name: name, log: cmd.ErrOrStderr()}
		ip, err := netip.ParseAddr(*address)
		if *address == "localhost" {
			ip, f.alsoIPv6 = netip.MustParseAddr("127.0.0.1"), true
		} else if err != nil {
			return usagef("--address %s: want an IP address, or localhost", *address)
		}
		return f.run(ctx, ip, args[1:], cmd.OutOrStdout())
	})
}

// portForwarder dials its unit by name for each connection, so it follows restarts and moves.
type portForwarder struct {
	client          client.Client
	kind            *kind.Kind
	namespace, name string
	alsoIPv6        bool // it also listens at ::1, if the machine has that

	logging sync.Mutex
	log     io.Writer
	running sync.WaitGroup
}

func (f *portForwarder) run(ctx context.Context, ip netip.Addr, args []string, out io.Writer) error {
	defer f.running.Wait()
	serving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	listen := func(address netip.AddrPort, port string) (netip.AddrPort, error) {
		l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
		if err != nil {
			return address, err
		}
		context.AfterFunc(serving, func() { _ = l.Close() })
		f.running.Go(func() { stop(f.serve(serving, l, port)) })
		return l.Addr().(*net.TCPAddr).AddrPort(), nil
	}
	var summary strings.Builder
	for _, arg := range args {
		local, port, ok := strings.Cut(arg, ":")
		if !ok {
			local, port = "0", arg
		}
		number, err := strconv.ParseUint(cmp.Or(local, "0"), 10, 16)
		if err != nil {
			return usagef("%s: want the name of a port, or a local number and the name, such as 8080:http", arg)
		}
		if err := f.check(ctx, port); err != nil {
			return err
		}
		bound, err := listen(netip.AddrPortFrom(ip, uint16(number)), port)
		if err != nil {
			return err
		}
		fmt.Fprintf(&summary, "Forwarding from %s -> %s\n", bound, port)
		if f.alsoIPv6 {
			if _, err := listen(netip.AddrPortFrom(netip.IPv6Loopback(), bound.Port()), port); errors.Is(err, syscall.EADDRINUSE) {
				f.logf("Warning: %v, so connect to %s instead of localhost\n", err, bound)
			}
		}
	}
	if _, err := io.WriteString(out, summary.String()); err != nil {
		return err
	}
	if <-serving.Done(); ctx.Err() != nil {
		return nil
	}
	return context.Cause(serving)
}

// check reports a missing unit, port or permission. Its precondition never holds, so the unit notices nothing.
func (f *portForwarder) check(ctx context.Context, port string) error {
	response, err := f.client.Do(ctx, &client.Request{
		Verb: client.Create, Kind: f.kind, Namespace: f.namespace, Name: f.name, Subresource: duplex.DialSubresource,
		Call: &kind.Call{Query: url.Values{"port": {port}, "fence": {"-1"}}, Input: strings.NewReader("")},
	})
	switch {
	case err == nil:
		return response.Body.Close()
	case apierrors.IsConflict(err):
		return nil
	}
	return err
}

func (f *portForwarder) serve(ctx context.Context, l *net.TCPListener, port string) error {
	for {
		local, err := l.AcceptTCP()
		if err != nil {
			return err
		}
		f.running.Go(func() {
			defer func() { _ = local.Close() }()
			if err := f.forward(ctx, local, port); err != nil && ctx.Err() == nil {
				f.logf("%s -> %s: %v\n", local.RemoteAddr(), port, err)
			}
		})
	}
}

func (f *portForwarder) logf(format string, args ...any) {
	f.logging.Lock()
	defer f.logging.Unlock()
	_, _ = fmt.Fprintf(f.log, format, args...)
}

// forward copies both directions until they have ended. Unless the unit has closed its side, closing local then resets it.
func (f *portForwarder) forward(ctx context.Context, local *net.TCPConn, port string) error {
	_ = local.SetLinger(0) // if it fails, so does the copy
	conn, err := client.For(f.client, kind.Untyped(f.kind)).Dial(ctx, f.namespace, f.name, port)
	if err != nil {
		return err
	}
	unit := conn.(*duplex.Conn)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer context.AfterFunc(ctx, func() {
		unit.Reset()
		_ = local.Close()
	})()
	sending.Go(func() {
		unit.MarkLongLived()
		// A write fails only after the stream has ended, and what has arrived can then still be read.
		if _, err := io.Copy(unit, local); err != nil {
			unit.Reset() // the unit must not mistake partial input for all of it
		}
		_ = unit.CloseWrite() // never fails
	})
	if _, err = io.Copy(local, unit); err != nil {
		unit.Reset()
		_ = local.Close()
		return err
	}
	_ = local.SetLinger(-1)
	err = local.CloseWrite()
	sending.Wait()
	return errors.Join(err, unit.Close())
}
