package process_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/runtime/process"
)

// A port of the node is forwarded to the pod while its sandbox is ready, however the pod's process listens.
func TestHostPort(t *testing.T) {
	for name, config := range modes {
		t.Run(name, func(t *testing.T) {
			r := open(t, config)
			for name, listen := range map[string]string{"at the pod's address": "pod", "everywhere": ""} {
				t.Run(name, func(t *testing.T) {
					everywhere := testport.ReserveAt(t, netip.IPv4Unspecified()) // the pod uses the number too
					node := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), everywhere.Port())
					other := testport.ReserveAt(t, netip.MustParseAddr("127.0.0.2"))
					port := int32(node.Port())
					config := podConfig("pod")
					config.PortMappings = []*runtimeapi.PortMapping{
						{Protocol: runtimeapi.Protocol_TCP, HostPort: port, ContainerPort: port},
						{Protocol: runtimeapi.Protocol_UDP, HostPort: port, ContainerPort: port},
						{Protocol: runtimeapi.Protocol_TCP, HostPort: int32(other.Port()), ContainerPort: port, HostIp: "127.0.0.2"},
						{Protocol: runtimeapi.Protocol_UDP, HostPort: int32(other.Port()), ContainerPort: port, HostIp: "127.0.0.2"},
					}
					id, err := r.RunPodSandbox(t.Context(), config, "")
					require.NoError(t, err)
					p := &pod{T: t, r: r, id: id}

					second := podConfig("second")
					second.PortMappings = config.PortMappings[:1]
					_, err = r.RunPodSandbox(t.Context(), second, "")
					require.ErrorContains(t, err, "hostPort "+strconv.Itoa(int(port)))
					second.PortMappings = []*runtimeapi.PortMapping{{HostPort: port, ContainerPort: port + 1}}
					_, err = r.RunPodSandbox(t.Context(), second, "")
					require.ErrorContains(t, err, "another pod has it", "although nobody listens yet")

					if listen != "" {
						listen = (&pod2{t, r, id}).address()
					}
					c := containerConfig("c", "/proc/self/exe")
					exe, err := os.Executable()
					require.NoError(t, err)
					c.Command = []string{exe}
					c.Envs = []*runtimeapi.KeyValue{{Key: echoEnv, Value: []byte(net.JoinHostPort(listen, strconv.Itoa(int(port))))}}
					p.start(c)
					for _, network := range []string{"tcp", "udp"} {
						for _, at := range []string{node.String(), other.String()} {
							require.Equal(t, "hello", ask(t, network, at))
						}
					}
					require.NoError(t, r.StopPodSandbox(t.Context(), id))
					id, err = r.RunPodSandbox(t.Context(), second, "")
					require.NoError(t, err, "the port is free again")
					require.NoError(t, r.RemovePodSandbox(t.Context(), id))
					require.NoError(t, r.RemovePodSandbox(t.Context(), p.id))
				})
			}
		})
	}
}

// ask sends a greeting until it gets a response: the pod's process takes a moment to listen.
func ask(t *testing.T, network, addr string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		if answer, err := try(ctx, network, addr); err == nil {
			return answer
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			require.FailNow(t, "nobody answers", "%s %s", network, addr)
		}
	}
}

func try(ctx context.Context, network, addr string) (string, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(200 * time.Millisecond))
	if _, err := c.Write([]byte("hello")); err != nil {
		return "", err
	}
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
		answer, err := io.ReadAll(c)
		if err == nil && len(answer) == 0 {
			err = io.EOF
		}
		return string(answer), err
	}
	answer := make([]byte, 100)
	n, err := c.Read(answer)
	return string(answer[:n]), err
}

func TestHostPortTaken(t *testing.T) {
	r := open(t, process.Config{})
	l, err := net.Listen("tcp", testport.Reserve(t).String())
	require.NoError(t, err)
	port := int32(l.Addr().(*net.TCPAddr).Port)
	config := podConfig("pod")
	config.PortMappings = []*runtimeapi.PortMapping{{HostPort: port, ContainerPort: 80}}
	_, err = r.RunPodSandbox(t.Context(), config, "")
	require.ErrorContains(t, err, "address already in use")
	list, err := r.ListPodSandbox(t.Context(), nil)
	require.NoError(t, err)
	require.Empty(t, list)
	require.NoError(t, l.Close())
	_, err = r.RunPodSandbox(t.Context(), config, "")
	require.NoError(t, err)
	config = podConfig("sctp")
	config.PortMappings = []*runtimeapi.PortMapping{{Protocol: runtimeapi.Protocol_SCTP, HostPort: port, ContainerPort: 80}}
	_, err = r.RunPodSandbox(t.Context(), config, "")
	require.ErrorContains(t, err, "SCTP")
	answer, err := r.Status(t.Context(), true)
	require.NoError(t, err)
	require.Empty(t, answer.Info["isolationDenied"], "a port is no matter of isolation")
}
