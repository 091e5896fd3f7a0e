package e2e_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestMachinesReplaceExpiredCertificates(t *testing.T) {
	inSite(t, time.Minute, func(t *testing.T, s *site) {
		nodeToken, agentToken := s.tokens()
		stop := s.machines(nodeToken, agentToken)
		s.works(20 * time.Second)
		for _, reboot := range []bool{false, true} {
			s.stop()
			time.Sleep(2 * time.Minute)
			if reboot {
				stop()
				s.machines(nodeToken, agentToken)
			}
			s.start()
			s.works(3 * time.Minute)
		}
	})
}

func TestNodeLearnsOfAControlPlaneAtOnce(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		s.machines(s.tokens())
		time.Sleep(time.Second)
		slice := &discoveryv1.EndpointSlice{
			AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"192.0.2.9"}}},
			Ports: []discoveryv1.EndpointPort{{Port: new(int32(6443)), Protocol: new(corev1.ProtocolTCP)}},
		}
		slice.Namespace, slice.Name, slice.Labels = "default", "second", map[string]string{discoveryv1.LabelServiceName: "kubernetes"}
		_, err := client.For(s.Client(), kind.EndpointSlice).Create(t.Context(), slice)
		require.NoError(t, err)
		time.Sleep(6 * time.Second) // the control plane copies it to the Endpoints within five
		require.Contains(t, fileText(t, s.nodeDir, "nodes/n/pki/servers"), "192.0.2.9")
	})
}
