package controllers_test

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/servicerange"
)

func TestServiceRangeOnlyLoopbackExtendsLoopback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, servicerange.New(cp.Manager))
		cp.Start()
		for _, r := range [][2]string{{"near", "127.40.1.0/24"}, {"far", "10.9.0.0/24"}, {"kubernetes", "127.40.240.0/20"}} {
			cp.Apply("apiVersion: networking.k8s.io/v1\nkind: ServiceCIDR\nmetadata: {name: " + r[0] + "}\nspec: {cidrs: [" + r[1] + "]}")
			cp.Idle()
		}
		for name, want := range map[string]metav1.ConditionStatus{"near": "True", "far": "False", "kubernetes": "True"} {
			conditions := controllertest.Get(cp, kind.ServiceCIDR, "", name).Status.Conditions
			require.True(t, meta.IsStatusConditionPresentAndEqual(conditions, networkingv1.ServiceCIDRConditionReady, want), "%s: %v", name, conditions)
		}
	})
}

// TestServiceRanges adds a CIDR to one that has space for a single Service, and removes it again.
func TestServiceRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cp *controllertest.ControlPlane
		replaced := controllertest.DisableAdmission("ClusterIPs")
		cp = controllertest.New(t, controllertest.Timeout(time.Hour), replaced, controllertest.Admission(admission.Plugin{
			Name: "ClusterIPs", Mutate: func(ctx context.Context, r *admission.Request) error {
				if !r.Kind.Is(kind.Service.Kind()) {
					return nil // New creates namespaces
				}
				return builtin.ClusterIPs(netip.MustParsePrefix("10.0.0.0/30"), cp.Client).Mutate(ctx, r)
			},
		}))
		require.NoError(t, servicerange.New(cp.Manager))
		cp.Start()
		address := func(name, want string) (string, error) {
			svc, err := client.For(cp.Client, kind.Service).Create(t.Context(), &corev1.Service{
				ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
				Spec:       corev1.ServiceSpec{ClusterIP: want, Ports: []corev1.ServicePort{{Port: 80}}},
			})
			if err != nil {
				return "", err
			}
			return svc.Spec.ClusterIP, nil
		}
		for _, name := range []string{"a", "b"} {
			ip, err := address(name, "")
			require.NoError(t, err)
			require.Regexp(t, `^10\.0\.0\.[12]$`, ip)
		}
		_, err := address("c", "")
		require.ErrorContains(t, err, "all cluster IPs of the range 10.0.0.0/30 are taken")
		_, err = address("c", "10.9.0.5")
		require.ErrorContains(t, err, "the provided network does not match the current range")

		cp.Apply("apiVersion: networking.k8s.io/v1\nkind: ServiceCIDR\nmetadata: {name: more}\nspec: {cidrs: [10.9.0.0/28]}")
		cp.Idle()
		more := controllertest.Get(cp, kind.ServiceCIDR, "", "more")
		require.True(t, meta.IsStatusConditionTrue(more.Status.Conditions, networkingv1.ServiceCIDRConditionReady))
		_, err = address("d", "10.9.0.5") // first, or c could draw it
		require.NoError(t, err)
		ip, err := address("c", "")
		require.NoError(t, err)
		require.True(t, netip.MustParsePrefix("10.9.0.0/28").Contains(netip.MustParseAddr(ip)), ip)

		controllertest.Delete(cp, kind.ServiceCIDR, "", "more")
		time.Sleep(time.Minute)
		cp.Idle()
		ready := meta.FindStatusCondition(controllertest.Get(cp, kind.ServiceCIDR, "", "more").Status.Conditions, networkingv1.ServiceCIDRConditionReady)
		require.Equal(t, networkingv1.ServiceCIDRReasonTerminating, ready.Reason)
		_, err = address("e", "")
		require.ErrorContains(t, err, "are taken", "it gives no addresses any more")
		controllertest.Delete(cp, kind.Service, "default", "c")
		controllertest.Delete(cp, kind.Service, "default", "d")
		cp.Idle()
		require.False(t, controllertest.Exists(cp, kind.ServiceCIDR, "", "more"))
	})
}
