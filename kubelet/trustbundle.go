package kubelet

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// trustBundle adds the certificates of the ClusterTrustBundles that a source selects.
func (p *payload) trustBundle(src *corev1.ClusterTrustBundleProjection, m fs.FileMode) error {
	all, err := p.objects.TrustBundles()
	if err != nil {
		return err
	}
	chosen, what, err := chooseBundles(all, src)
	if err != nil {
		return err
	}
	if len(chosen) == 0 && !optional(src.Optional) {
		return fmt.Errorf("%s: %w", what, errAbsent)
	}
	return p.add(src.Path, unite(chosen), m)
}

// chooseBundles returns the bundles that a source selects. what describes them for messages.
func chooseBundles(all []*certificatesv1.ClusterTrustBundle, src *corev1.ClusterTrustBundleProjection) (chosen []*certificatesv1.ClusterTrustBundle, what string, err error) {
	fits := func(*certificatesv1.ClusterTrustBundle) bool { return false }
	switch {
	case src.Name != nil:
		what = fmt.Sprintf("clustertrustbundle %q", *src.Name)
		fits = func(b *certificatesv1.ClusterTrustBundle) bool { return b.Name == *src.Name }
	case src.SignerName != nil:
		selector, err := metav1.LabelSelectorAsSelector(src.LabelSelector) // nil selects nothing
		if err != nil {
			return nil, "", fmt.Errorf("labelSelector: %w", err)
		}
		what = fmt.Sprintf("clustertrustbundle of signer %q with labels %q", *src.SignerName, selector)
		fits = func(b *certificatesv1.ClusterTrustBundle) bool {
			return b.Spec.SignerName == *src.SignerName && selector.Matches(labels.Set(b.Labels))
		}
	default:
		return nil, "", errors.New("clusterTrustBundle: want name or signerName")
	}
	return slices.DeleteFunc(slices.Clone(all), func(b *certificatesv1.ClusterTrustBundle) bool { return !fits(b) }), what, nil
}

// unite returns the distinct certificates of the bundles, without any other content. They are sorted by their bytes, but applications must
// not rely on the order.
func unite(bundles []*certificatesv1.ClusterTrustBundle) []byte {
	certificates := map[string]bool{}
	for _, b := range bundles {
		for _, one := range certificatesIn(b.Spec.TrustBundle) {
			certificates[one] = true
		}
	}
	return []byte(strings.Join(slices.Sorted(maps.Keys(certificates)), ""))
}

// certificatesIn returns the certificates in a text, in order, as PEM without headers.
func certificatesIn(text string) (out []string) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			out = append(out, string(pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})))
		}
	}
	return out
}
