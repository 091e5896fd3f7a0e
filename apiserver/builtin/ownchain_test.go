package builtin_test

import (
	"context"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestPluginsAfterRequesterSeeTheAuthenticatedUser(t *testing.T) {
	type csr = certificatesv1.CertificateSigningRequest
	var seen, sent []string
	own := admission.Plugin{Name: "own", Mutate: func(_ context.Context, r *admission.Request) error {
		spec := &r.Object.(*csr).Spec
		seen = append(seen, spec.Username)
		if r.AsSent != nil {
			sent = append(sent, r.AsSent().(*csr).Spec.Username)
		}
		spec.Username = "other"
		r.Again()
		return nil
	}}
	obj := &csr{Spec: certificatesv1.CertificateSigningRequestSpec{Username: "claimed"}}
	r := &admission.Request{Verb: client.Create, Kind: kind.CertificateSigningRequest.Kind(), Object: obj, User: authn.User{Name: "ann"}}
	require.NoError(t, admission.Chain{builtin.Requester(), own}.Mutate(t.Context(), r))
	require.Equal(t, []string{"ann", "ann"}, seen)
	require.Equal(t, []string{"claimed", "claimed"}, sent, "what webhooks see")
	require.Equal(t, "ann", obj.Spec.Username)
}

func TestPluginsAfterTheAllocatorsSeeWhatTheyAllocate(t *testing.T) {
	var seen *corev1.ServiceSpec
	own := admission.Plugin{Name: "own", Mutate: func(_ context.Context, r *admission.Request) error {
		seen = r.Object.(*corev1.Service).Spec.DeepCopy()
		return nil
	}}
	chain := admission.Chain{
		builtin.ClusterIPs(netip.MustParsePrefix("10.0.0.0/29"), objects{}), builtin.NodePorts(builtin.PortRange{}, objects{}), own,
	}
	k, obj := object(t, serviceOf("type: NodePort, ports: [{port: 80}]"))
	k.Default(obj)
	require.NoError(t, chain.Mutate(t.Context(), &admission.Request{Verb: client.Create, Kind: k, Object: obj}))
	require.NotEmpty(t, seen.ClusterIP)
	require.NotZero(t, seen.Ports[0].NodePort)
}
