package systemobjects

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
)

const clusterConfiguration = "ClusterConfiguration" // both the kind and the key of the ConfigMap

// ensureKubeadmConfig maintains the ConfigMap that kubeadm join reads. Add-ons such as Calico take it to mean that kubeadm has created the
// cluster, and look for its CIDRs there.
func (r *Reconciler) ensureKubeadmConfig(ctx context.Context) error {
	return upsert(ctx, r.client, kind.ConfigMap, metav1.NamespaceSystem, "kubeadm-config", r.setKubeadmConfig)
}

// setKubeadmConfig adds the settings and CIDRs that are missing, and keeps those that an administrator may have changed. It never removes
// one, so members with different settings do not undo each other's writes. It writes YAML in block style and without quotes, as kubeadm
// does, because add-ons take the rest of the line after "podSubnet: " for the value.
func (r *Reconciler) setKubeadmConfig(m *corev1.ConfigMap) error {
	var config map[string]any
	if yaml.Unmarshal([]byte(m.Data[clusterConfiguration]), &config) != nil {
		return nil //nolint:nilerr // the text is an administrator's, and kubeadm reports what is wrong with it
	}
	if config == nil {
		config = map[string]any{"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": clusterConfiguration, "kubernetesVersion": wire.DefaultVersion}
	}
	podCIDRs := make([]string, len(r.cfg.PodCIDRs))
	for i, cidr := range r.cfg.PodCIDRs {
		podCIDRs[i] = cidr.String()
	}
	networking := map[string]string{
		"dnsDomain": "cluster.local", "serviceSubnet": r.cfg.ServiceCIDRs.String(), "podSubnet": strings.Join(podCIDRs, ","),
	}
	changed := false
	for key, value := range networking {
		stored, found, _ := unstructured.NestedFieldNoCopy(config, "networking", key)
		if (!found && value != "") || isPartOf(stored, value) {
			changed = unstructured.SetNestedField(config, value, "networking", key) == nil
		}
	}
	if !changed {
		return nil
	}
	text, err := yaml.Marshal(config)
	if m.Data == nil {
		m.Data = map[string]string{}
	}
	m.Data[clusterConfiguration] = string(text)
	return err
}

// isPartOf reports whether a stored list of CIDRs has only some of those in the configured list, as after a second IP family was added.
func isPartOf(stored any, configured string) bool {
	text, _ := stored.(string)
	some, all := strings.Split(text, ","), strings.Split(configured, ",")
	return len(some) < len(all) && !slices.ContainsFunc(some, func(cidr string) bool { return !slices.Contains(all, cidr) })
}
