package nodeproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client/stream"
)

func isUpgrade(r *http.Request) bool {
	return httpguts.HeaderValuesContainsToken(r.Header["Connection"], "Upgrade")
}

func isWebSocket(r *http.Request) bool {
	return isUpgrade(r) && strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// offers reports whether r asks for a WebSocket with a subprotocol.
func offers(r *http.Request, protocol string) bool {
	offered := strings.Split(strings.Join(r.Header.Values("Sec-WebSocket-Protocol"), ","), ",")
	return isWebSocket(r) && slices.ContainsFunc(offered, func(name string) bool { return strings.TrimSpace(name) == protocol })
}

// openSPDY asks a kubelet for a SPDY connection. The body of the response is that connection, an io.ReadWriteCloser.
func (p *Proxy) openSPDY(ctx context.Context, t target, protocol string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url(t).String(), nil)
	if err != nil {
		return nil, fmt.Errorf("nodeproxy: %w", err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"SPDY/3.1"}, "X-Stream-Protocol-Version": {protocol}}
	resp, err := p.transport(t.node).RoundTrip(req)
	if err != nil {
		return nil, p.unreachable(ctx, t, err)
	}
	err = upgradeError(resp)
	if _, ok := resp.Body.(io.ReadWriteCloser); err == nil && !ok {
		err = apierrors.NewInternalError(fmt.Errorf("the kubelet of node %s returned %s, want an upgrade to SPDY/3.1", t.node.Name, resp.Status))
	}
	if err != nil {
		_ = resp.Body.Close()
		return nil, err
	}
	return resp, nil
}

// upgradeError is the status for a response that did not upgrade the connection, and nil for one that did.
func upgradeError(resp *http.Response) error {
	switch {
	case resp.StatusCode == http.StatusSwitchingProtocols:
		return nil
	case resp.StatusCode >= http.StatusBadRequest:
		return stream.StatusError(resp) // kubelets respond in plain text, which API clients would not show
	}
	return failure(fmt.Errorf("invalid upgrade response: status code %d", resp.StatusCode))
}

// errRedirect rejects a kubelet's redirect, which could send a client and its credentials anywhere.
var errRedirect = errors.New("redirects forbidden")

// failure returns the status that kube-apiserver derives from an error without a status.
func failure(err error) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Message: err.Error()}}
}
