package controlplane_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// Only hosts that have IP addresses are endpoints.
const host1, host2, host3 = "10.0.0.1", "10.0.0.2", "10.0.0.3"

// apiSlice returns the slice default/kubernetes, or nil.
func (f *fleet) apiSlice(host string) *discoveryv1.EndpointSlice {
	slice, err := client.For(f.planes[host].Client(), kind.EndpointSlice).Get(f.t.Context(), "default", "kubernetes")
	if apierrors.IsNotFound(err) {
		return nil
	}
	require.NoError(f.t, err)
	return slice
}

// requireEndpoints checks the addresses in the slice default/kubernetes and in the Endpoints of that name.
func (f *fleet) requireEndpoints(host string, wantSlice, wantEndpoints []string) {
	f.t.Helper()
	var inSlice, inEndpoints []string
	if slice := f.apiSlice(host); slice != nil {
		require.Equal(f.t, "kubernetes", slice.Labels[discoveryv1.LabelServiceName])
		require.EqualValues(f.t, 6443, *slice.Ports[0].Port)
		for _, e := range slice.Endpoints {
			inSlice = append(inSlice, e.Addresses...)
		}
	}
	require.Equal(f.t, wantSlice, inSlice, "the slice")

	endpoints, err := client.For(f.planes[host].Client(), kind.Endpoints).Get(f.t.Context(), "default", "kubernetes")
	require.NoError(f.t, err)
	for _, subset := range endpoints.Subsets {
		for _, a := range subset.Addresses {
			inEndpoints = append(inEndpoints, a.IP)
		}
	}
	require.Equal(f.t, wantEndpoints, inEndpoints, "the Endpoints")
}

// requireQuietEndpoints checks that no member writes or deletes a slice or the Endpoints for a minute.
func (f *fleet) requireQuietEndpoints(host string) {
	f.t.Helper()
	versions := func() string {
		c := f.planes[host].Client()
		page, err := client.For(c, kind.EndpointSlice).List(f.t.Context(), client.InNamespace("default"))
		require.NoError(f.t, err)
		endpoints, err := client.For(c, kind.Endpoints).Get(f.t.Context(), "default", "kubernetes")
		require.NoError(f.t, err)
		all := []string{endpoints.ResourceVersion}
		for _, s := range page.Items {
			all = append(all, s.Name, s.ResourceVersion)
		}
		return strings.Join(all, " ")
	}
	before := versions()
	for range 60 {
		time.Sleep(time.Second)
		require.Equal(f.t, before, versions())
	}
}

// grow adds the members b and c to host1, and waits for the endpoints.
func (f *fleet) grow() {
	require.NoError(f.t, f.start(host2, f.invitation(host1, "b")).ready())
	require.NoError(f.t, f.start(host3, f.invitation(host1, "c")).ready())
	time.Sleep(10 * time.Second)
}

// leader returns the host of the store's leader.
func (f *fleet) leader(through string) string {
	s, err := f.planes[through].Store(f.t.Context())
	require.NoError(f.t, err)
	status, err := s.Status(f.t.Context())
	require.NoError(f.t, err)
	return map[string]string{first: host1, "b": host2, "c": host3}[status.LeaderName]
}

func TestAPISliceListsLiveMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, all := newFleet(t), []string{host1, host2, host3}
		require.NoError(t, f.start(host1, controlplane.JoinConfig{}).ready())
		f.requireEndpoints(host1, all[:1], all[:1])
		uid := f.apiSlice(host1).UID

		f.grow()
		f.requireEndpoints(host1, all, all)
		f.requireQuietEndpoints(host1)

		require.NoError(t, f.planes[host3].stop())
		f.requireEndpoints(host1, all[:2], all[:2]) // at once, since it withdraws
		require.NoError(t, f.start(host3, controlplane.JoinConfig{}).ready())
		time.Sleep(10 * time.Second)
		f.requireEndpoints(host1, all, all)

		dead := f.leader(host1)
		live := slices.DeleteFunc(slices.Clone(all), func(host string) bool { return host == dead })
		f.kill(dead)
		time.Sleep(30 * time.Second)
		f.requireEndpoints(live[0], live, live)
		f.requireQuietEndpoints(live[0])
		require.Equal(t, uid, f.apiSlice(live[0]).UID, "it was never missing")
	})
}

func TestAPISliceIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, all := newFleet(t), []string{host1, host2, host3}
		f.start(host1, controlplane.JoinConfig{})
		f.grow()
		api := client.For(f.planes[host1].Client(), kind.EndpointSlice)
		change := func(mutate func(*discoveryv1.EndpointSlice)) {
			_, err := api.Mutate(t.Context(), "default", "kubernetes", func(s *discoveryv1.EndpointSlice) error { mutate(s); return nil })
			require.NoError(t, err)
		}

		change(func(s *discoveryv1.EndpointSlice) { s.Labels, s.Endpoints[0].Addresses = nil, []string{"10.9.9.9"} })
		time.Sleep(10 * time.Second)
		f.requireEndpoints(host1, all, all)

		change(func(s *discoveryv1.EndpointSlice) { s.Finalizers = []string{"example.com/hold"} })
		require.NoError(t, api.Delete(t.Context(), "default", "kubernetes"))
		time.Sleep(10 * time.Second)
		require.Nil(t, f.apiSlice(host1).DeletionTimestamp)

		// The slices of others are in the Endpoints only.
		other := f.apiSlice(host1).DeepCopy()
		other.Name, other.ResourceVersion, other.Endpoints = "balancer", "", []discoveryv1.Endpoint{{Addresses: []string{"192.0.2.1"}}}
		_, err := api.Create(t.Context(), other)
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		f.requireEndpoints(host1, all, []string{host1, host2, host3, "192.0.2.1"})

		change(func(s *discoveryv1.EndpointSlice) {
			s.Labels[discoveryv1.LabelManagedBy], s.Endpoints = "example.com", other.Endpoints
		})
		time.Sleep(10 * time.Second)
		require.Equal(t, other.Endpoints[0].Addresses, f.apiSlice(host1).Endpoints[0].Addresses, "it has another manager")
	})
}
