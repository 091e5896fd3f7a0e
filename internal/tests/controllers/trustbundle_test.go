package controllers_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/trustbundle"
)

func TestTrustBundleOneBundle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA("now", 0)
		require.NoError(t, err)
		old, err := pki.NewCA("before", 0)
		require.NoError(t, err)
		cp := controllertest.New(t)
		require.NoError(t, trustbundle.New(cp.Manager, ca.CertPEM()))
		bundle := func(name, signer string) {
			controllertest.Create(cp, kind.ClusterTrustBundle, &certificatesv1.ClusterTrustBundle{
				ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: certificatesv1.ClusterTrustBundleSpec{SignerName: signer, TrustBundle: string(old.CertPEM())},
			})
		}
		bundle("kubernetes.io:kube-apiserver-serving:old", trustbundle.Signer)
		bundle("example.com:signer:theirs", "example.com/signer")
		cp.Start()
		look := func() (own *certificatesv1.ClusterTrustBundle) {
			cp.Idle()
			all := controllertest.List(cp, kind.ClusterTrustBundle, "")
			require.Len(t, all, 2)
			require.Equal(t, "example.com:signer:theirs", all[0].Name)
			require.Equal(t, string(ca.CertPEM()), all[1].Spec.TrustBundle)
			require.Regexp(t, "^kubernetes.io:kube-apiserver-serving:[0-9a-f]{24}$", all[1].Name)
			return all[1]
		}
		controllertest.Mutate(cp, kind.ClusterTrustBundle, "", look().Name, func(b *certificatesv1.ClusterTrustBundle) { b.Spec.TrustBundle = string(old.CertPEM()) })
		controllertest.Delete(cp, kind.ClusterTrustBundle, "", look().Name)
		look()
	})
	require.ErrorContains(t, trustbundle.New(nil, nil), "want a manager")
}
