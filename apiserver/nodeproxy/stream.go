package nodeproxy

import (
	"context"
	"fmt"
	"io"
	"net/http"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/stream"
)

// Exec runs a command in a container and returns when it ends; a non-zero exit is a *client.ExitError.
func (p *Proxy) Exec(ctx context.Context, namespace, pod string, opts corev1.PodExecOptions, streams client.Streams) error {
	if streams.Stdin == nil && streams.Stdout == nil && streams.Stderr == nil {
		streams.Stdout = io.Discard // a command needs a stream; its end is what the caller waits for
	}
	t, err := p.locate(ctx, namespace, pod, "exec", stream.ExecQuery(opts, streams))
	if err != nil {
		return err
	}
	return stream.Exec(ctx, p.httpClient(t.node), p.url(t), nil, streams)
}

// Read gets a document of a node's agent, such as /stats/summary.
func (p *Proxy) Read(ctx context.Context, node *corev1.Node, path string) ([]byte, error) {
	return p.ask(ctx, node, http.MethodGet, path)
}

// RemoveVolume has a node's agent remove the directory of a local volume, which may be gone already.
func (p *Proxy) RemoveVolume(ctx context.Context, node *corev1.Node, name string) error {
	_, err := p.ask(ctx, node, http.MethodDelete, "/localVolumes/"+name)
	return err
}

func (p *Proxy) ask(ctx context.Context, node *corev1.Node, method, path string) ([]byte, error) {
	t := target{node: node, path: path}
	req, err := http.NewRequestWithContext(ctx, method, p.url(t).String(), nil)
	if err != nil {
		return nil, fmt.Errorf("nodeproxy: %w", err)
	}
	resp, err := p.transport(node).RoundTrip(req)
	if err != nil {
		return nil, p.unreachable(ctx, t, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, stream.StatusError(resp)
	}
	return io.ReadAll(io.LimitReader(resp.Body, maxDocument))
}

// maxDocument bounds what is read of a node agent's document.
const maxDocument = 64 << 20
