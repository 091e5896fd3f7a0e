package builtin_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestAddedServiceCIDRs(t *testing.T) {
	for _, c := range []struct {
		configured, added string
		ready             metav1.ConditionStatus
		used, warned      bool
	}{
		{"10.0.0.0/24", "10.9.0.0/24", "", true, false},
		{"10.0.0.0/24", "10.9.0.0/24", "False", false, false},
		{"127.40.240.0/20", "127.40.1.0/24", "", true, false},
		{"127.40.240.0/20", "10.9.0.0/24", "True", false, true},
	} {
		added := stored(t, "apiVersion: networking.k8s.io/v1\nkind: ServiceCIDR\nmetadata: {name: more}\nspec: {cidrs: ["+c.added+"]}").(*networkingv1.ServiceCIDR)
		if c.ready != "" {
			added.Status.Conditions = []metav1.Condition{{Type: networkingv1.ServiceCIDRConditionReady, Status: c.ready}}
		}
		plugin := builtin.ClusterIPs(netip.MustParsePrefix(c.configured), objects{added})
		r := &admission.Request{Verb: client.Create, Kind: kind.ServiceCIDR.Kind(), Object: added}
		require.NoError(t, plugin.Validate(t.Context(), r))
		require.Equal(t, c.warned, len(r.Warnings) > 0, "%v: %v", c, r.Warnings)
		_, err := admit(t, plugin, serviceOf("ports: [{port: 80}], clusterIP: "+netip.MustParsePrefix(c.added).Addr().Next().String()), nil)
		require.Equal(t, c.used, err == nil, "%v: %v", c, err)
	}
}

func TestFullRanges(t *testing.T) {
	var reserved objects
	for _, ip := range []string{"10.0.0.1", "10.0.0.2"} {
		reserved = append(reserved, stored(t, "apiVersion: networking.k8s.io/v1\nkind: IPAddress\nmetadata: {name: "+ip+"}\nspec: {parentRef: {resource: pods, name: p}}"))
	}
	addresses, ports := builtin.ClusterIPs(netip.MustParsePrefix("10.0.0.0/30"), reserved), builtin.NodePorts(builtin.PortRange{First: 30000, Last: 30000}, objects{})
	for _, c := range []struct {
		plugin     admission.Plugin
		spec, want string
	}{
		{addresses, "ports: [{port: 80}]", `serviceIP for Service "\w+"`},
		{ports, "type: NodePort, ports: [{name: a, port: 80}, {name: b, port: 81}]", "nodePort"},
		{ports, "type: LoadBalancer, externalTrafficPolicy: Local, ports: [{port: 80}]", "HealthCheck NodePort 0"},
	} {
		_, err := admit(t, c.plugin, serviceOf(c.spec), nil)
		require.True(t, apierrors.IsForbidden(err), err)
		require.Regexp(t, "failed to allocate a "+c.want+": range is full: all .* are taken", err.Error())
	}
}
