package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
)

// kubeletFlags specify how to reach the kubelets that a test runs, for logs, exec and similar requests.
type kubeletFlags struct {
	ca, cert, key string
	addressTypes  *[]string
	timeout       time.Duration
}

func (f *kubeletFlags) declare(o options) {
	o.StringVar(&f.ca, "kubelet-certificate-authority", "", "the CA of kubelets; without one, their certificates are not verified")
	o.StringVar(&f.cert, "kubelet-client-certificate", "", "the client certificate for kubelets")
	o.StringVar(&f.key, "kubelet-client-key", "", "its key")
	f.addressTypes = o.list("kubelet-preferred-address-types", "the types of node addresses to use, in order")
	o.DurationVar(&f.timeout, "kubelet-timeout", 5*time.Second, "how long to wait for a connection to a kubelet")
}

func (f *kubeletFlags) apply(c *keelson.Config) (err error) {
	config := &tls.Config{InsecureSkipVerify: f.ca == ""}
	if f.ca != "" {
		if config.RootCAs, _, err = readCAs(f.ca); err != nil {
			return fmt.Errorf("--kubelet-certificate-authority: %w", err)
		}
	}
	if f.cert != "" || f.key != "" {
		pair, err := tls.LoadX509KeyPair(f.cert, f.key)
		if err != nil {
			return fmt.Errorf("--kubelet-client-certificate: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if len(*f.addressTypes) == 0 {
		*f.addressTypes = []string{"Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"}
	}
	adjust(c, func(cfg *apiserver.Config) {
		if c.DialNode == nil { // simulated nodes have no sockets
			cfg.Nodes = &nodeproxy.Config{Dial: func(ctx context.Context, node *corev1.Node) (net.Conn, error) { return f.dial(ctx, node, config) }}
		}
	})
	return nil
}

// dial does the TLS handshake itself, because kube-apiserver verifies the node's address, and nodeproxy its name.
func (f *kubeletFlags) dial(ctx context.Context, node *corev1.Node, config *tls.Config) (net.Conn, error) {
	port := fmt.Sprint(cmp.Or(node.Status.DaemonEndpoints.KubeletEndpoint.Port, nodeproxy.DefaultPort))
	for _, want := range *f.addressTypes {
		for _, a := range node.Status.Addresses {
			if string(a.Type) == want {
				return (&tls.Dialer{NetDialer: &net.Dialer{Timeout: f.timeout}, Config: config}).DialContext(ctx, "tcp", net.JoinHostPort(a.Address, port))
			}
		}
	}
	return nil, fmt.Errorf("no preferred addresses found; known addresses: %v", node.Status.Addresses)
}
