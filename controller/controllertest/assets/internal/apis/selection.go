package apis

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// registered lists the API versions that kube-apiserver 1.37 knows. Many of the older ones no longer have any resources.
const registered = `=v1 admission.k8s.io=v1,v1beta1 admissionregistration.k8s.io=v1,v1beta1,v1alpha1 apiextensions.k8s.io=v1,v1beta1
	apiregistration.k8s.io=v1,v1beta1 apps=v1,v1beta1,v1beta2 authentication.k8s.io=v1,v1beta1,v1alpha1 authorization.k8s.io=v1,v1beta1
	autoscaling=v1,v2 batch=v1,v1beta1 certificates.k8s.io=v1,v1beta1,v1alpha1 coordination.k8s.io=v1,v1beta1,v1alpha2 discovery.k8s.io=v1,v1beta1
	events.k8s.io=v1,v1beta1 extensions=v1beta1 flowcontrol.apiserver.k8s.io=v1,v1beta1,v1beta2,v1beta3 imagepolicy.k8s.io=v1alpha1
	internal.apiserver.k8s.io=v1alpha1 lifecycle.k8s.io=v1alpha1 networking.k8s.io=v1,v1beta1 node.k8s.io=v1,v1beta1,v1alpha1 policy=v1,v1beta1
	rbac.authorization.k8s.io=v1,v1beta1,v1alpha1 resource.k8s.io=v1,v1beta1,v1beta2,v1alpha3 scheduling.k8s.io=v1,v1beta1,v1alpha3
	storage.k8s.io=v1,v1beta1,v1alpha1 storagemigration.k8s.io=v1,v1beta1`

// gateOf names the feature gate without which a resource is not served.
var gateOf = map[string]string{
	"clustertrustbundles": "ClusterTrustBundle", "podcertificaterequests": "PodCertificateRequest",
	"podgroups": "GenericWorkload", "workloads": "GenericWorkload", "storageversionmigrations": "StorageVersionMigrator",
}

// Selection specifies which built-in resources are served.
type Selection struct {
	versions  map[schema.GroupVersion]bool
	resources map[schema.GroupVersionResource]bool
	gates     map[string]bool
}

// Select parses the settings of --runtime-config, such as "api/beta=true", "batch/v1=false" or "batch/v1/jobs". gates has
// the value of every feature gate.
func Select(settings []string, gates map[string]bool) (*Selection, error) {
	given := map[string]bool{}
	for _, setting := range settings {
		key, text, _ := strings.Cut(setting, "=")
		value, err := strconv.ParseBool(strings.TrimSpace(text))
		if text != "" && err != nil {
			return nil, fmt.Errorf("%q: want %s=true or %s=false", setting, key, key)
		}
		given[strings.TrimSpace(key)] = value || text == ""
	}
	if all, ok := given["api/all"]; ok && !all && len(given) == 1 {
		return nil, errors.New("api/all=false alone leaves nothing to serve: enable some versions")
	}
	s := &Selection{versions: map[schema.GroupVersion]bool{}, resources: map[schema.GroupVersionResource]bool{}, gates: gates}
	for entry := range strings.FieldsSeq(registered) {
		group, versions, _ := strings.Cut(entry, "=")
		for version := range strings.SplitSeq(versions, ",") {
			level := "ga"
			if name := strings.Trim(version[1:], "0123456789"); name != "" {
				level = name
			}
			on := level == "ga"
			for _, key := range []string{"api/all", "api/" + level} {
				if value, ok := given[key]; ok {
					on = value
				}
			}
			s.versions[schema.GroupVersion{Group: group, Version: version}] = on
		}
	}
	for key, value := range given {
		if slices.Contains([]string{"api/all", "api/ga", "api/beta", "api/alpha", "api/legacy"}, key) {
			continue
		}
		parts := strings.Split(key, "/")
		if parts[0] == "v1" || strings.HasPrefix(key+"/", "api/v1/") { // upstream ignores a resource here
			parts = []string{"", "v1"}
		}
		if len(parts) < 2 || len(parts) > 3 || key != strings.ToLower(key) {
			return nil, fmt.Errorf("%q: want group/version or group/version/resource, in lower case", key)
		}
		gv := schema.GroupVersion{Group: parts[0], Version: parts[1]}
		if _, ok := s.versions[gv]; !ok {
			return nil, fmt.Errorf("%s is not an API version of Kubernetes 1.37", gv)
		}
		if len(parts) == 2 {
			s.versions[gv] = value
		} else {
			s.resources[gv.WithResource(parts[2])] = value
		}
	}
	return s, nil
}

// Serves reports whether a resource is served. Resources outside the built-in groups always are.
func (s *Selection) Serves(r schema.GroupVersionResource) bool {
	on, builtIn := s.versions[r.GroupVersion()]
	if value, ok := s.resources[r]; ok {
		on = value
	}
	gate := gateOf[r.Resource]
	return !builtIn || (on && (gate == "" || s.gates[gate]))
}
