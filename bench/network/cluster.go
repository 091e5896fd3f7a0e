package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	nodeName, nodeIP = "bench", "10.0.0.1"
	podCIDR          = "10.128.0.0/9"
	servicePort      = 80
	endpointPort     = 8080
)

// cluster is an API server in this process, with the Services that all servers read.
type cluster struct {
	client          client.Client
	dir, kubeconfig string
	services        int
	stop            func() error
}

func serviceName(i int) string { return fmt.Sprintf("s%05d", i) }

// address returns the address of the ith Service in 10.second.0.0/16.
func address(second byte, i int) netip.Addr {
	i += 256 // leaves room for the kubernetes Service
	return netip.AddrFrom4([4]byte{10, second, byte(i >> 8), byte(i)})
}

func clusterIP(i int) netip.Addr { return address(96, i) }

func startCluster(ctx context.Context, services int) (_ *cluster, err error) {
	k, err := keelson.New(keelson.Config{Listen: "127.0.0.1:0", Without: keelson.Controllers | keelson.Scheduler})
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "keelson-bench")
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- k.Run(running) }()
	c := &cluster{client: k.Client(), dir: dir, kubeconfig: filepath.Join(dir, "kubeconfig"), services: services, stop: func() error {
		cancel()
		return errors.Join(<-ended, os.RemoveAll(dir))
	}}
	kubeconfig, err := k.Kubeconfig(ctx)
	if err == nil {
		err = errors.Join(kubeconfig.Write(c.kubeconfig), c.fill(ctx))
	}
	if err != nil {
		return nil, errors.Join(err, c.stop())
	}
	return c, nil
}

func (c *cluster) fill(ctx context.Context) error {
	if _, err := client.For(c.client, kind.Node).Create(ctx, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: nodeName},
		Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: nodeIP}}},
	}); err != nil {
		return err
	}
	for i := range c.services {
		meta := metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: serviceName(i)}
		if _, err := client.For(c.client, kind.Service).Create(ctx, &corev1.Service{
			ObjectMeta: meta, Spec: corev1.ServiceSpec{ClusterIP: clusterIP(i).String(), Ports: []corev1.ServicePort{{Name: "http", Port: servicePort}}},
		}); err != nil {
			return err
		}
		meta.Labels = map[string]string{discoveryv1.LabelServiceName: meta.Name}
		if _, err := client.For(c.client, kind.EndpointSlice).Create(ctx, &discoveryv1.EndpointSlice{
			ObjectMeta: meta, AddressType: discoveryv1.AddressTypeIPv4,
			Ports:     []discoveryv1.EndpointPort{{Name: new("http"), Port: new(int32(endpointPort))}},
			Endpoints: []discoveryv1.Endpoint{endpoint(address(128, i)), endpoint(address(129, i))},
		}); err != nil {
			return err
		}
	}
	return nil
}

func endpoint(ip netip.Addr) discoveryv1.Endpoint {
	return discoveryv1.Endpoint{Addresses: []string{ip.String()}, Conditions: discoveryv1.EndpointConditions{Ready: new(true)}}
}

// moveEndpoint gives the second endpoint of the ith Service another address, and returns it.
func (c *cluster) moveEndpoint(ctx context.Context, i int) (netip.Addr, error) {
	to := address(130, i)
	_, err := client.For(c.client, kind.EndpointSlice).Mutate(ctx, metav1.NamespaceDefault, serviceName(i), func(s *discoveryv1.EndpointSlice) error {
		if s.Endpoints[1].Addresses[0] == to.String() {
			to = address(129, i)
		}
		s.Endpoints[1] = endpoint(to)
		return nil
	})
	return to, err
}
