package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/keelson-dev/keelson/compat/oracle"
)

const fixedTime = oracle.FixedYear + "02-03T04:05:06Z"

// metadataValue returns a value for the fields of ObjectMeta that have more constraints than their schema specifies.
func (m *mutator) metadataValue(field string) (any, bool) {
	switch field {
	case "ObjectMeta.generateName":
		return "${id}-gen-", true
	case "ObjectMeta.namespace":
		return pick(m.r, "default", "other"), true
	case "ObjectMeta.uid", "Preconditions.uid":
		return pick(m.r, "${uid}", "other"), true
	case "ObjectMeta.resourceVersion", "Preconditions.resourceVersion":
		return pick(m.r, "${rv}", "${firstRV}", "0", "1"), true
	case "ObjectMeta.finalizers[]":
		return pick(m.r, "example.com/a", "example.com/b", "example.com/a", "orphan", "foregroundDeletion", "kubernetes", "plain"), true
	case "OwnerReference.apiVersion":
		return pick(m.r, "v1", "apps/v1"), true
	case "OwnerReference.kind":
		return pick(m.r, "Pod", "Deployment", "Deployment", "Event"), true
	case "ManagedFieldsEntry.fieldsV1":
		return pick(m.r, map[string]any{}, map[string]any{"f:metadata": map[string]any{"f:labels": map[string]any{"f:a": map[string]any{}}}}), true
	case "ObjectMeta.managedFields[]":
		fields, _ := m.metadataValue("ManagedFieldsEntry.fieldsV1")
		return map[string]any{
			"manager": pick(m.r, "a", "c"), "operation": pick(m.r, "Update", "Apply"), "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields,
		}, true
	}
	return nil, false
}

// key returns a key for a map.
func (m *mutator) key(s *schema) string {
	switch {
	case s.AdditionalProperties.name == "Quantity":
		return pick(m.r, "cpu", "cpu", "memory", "memory", "storage", "ephemeral-storage", "hugepages-2Mi", "example.com/gpu", "pods", "requests.cpu", "count/pods", "a")
	case s.field == "ObjectMeta.annotations" && chance(m.r, 40):
		return pick(m.r,
			"kubectl.kubernetes.io/last-applied-configuration", "kubernetes.io/config.mirror", "controller.kubernetes.io/pod-deletion-cost",
			"scheduler.alpha.kubernetes.io/tolerations", "scheduler.alpha.kubernetes.io/taints",
			"scheduler.alpha.kubernetes.io/preferAvoidPods", "seccomp.security.alpha.kubernetes.io/pod",
			"container.apparmor.security.beta.kubernetes.io/a", "kubernetes.io/ingress.class", "kubernetes.io/service-account.name",
			"volume.beta.kubernetes.io/storage-class", "volume.beta.kubernetes.io/mount-options", "service.kubernetes.io/topology-mode",
			"service.kubernetes.io/topology-aware-hints", "service.beta.kubernetes.io/load-balancer-source-ranges", "deprecated.daemonset.template.generation",
			"deprecated.deployment.rollback.to", "autoscaling.alpha.kubernetes.io/metrics", "kubernetes.io/enforce-mountable-secrets",
			"storageclass.kubernetes.io/is-default-class", "ingressclass.kubernetes.io/is-default-class")
	case chance(m.r, 15):
		return pick(m.r, "kubernetes.io/metadata.name", "kubernetes.io/hostname", "beta.kubernetes.io/os", "pod-security.kubernetes.io/enforce", "batch.kubernetes.io/job-name")
	}
	return pick(m.r, "a", "b", "c", "example.com/a")
}

// scalar returns a plausible value for a schema without fields or items.
func (m *mutator) scalar(s *schema) any {
	_, name, _ := strings.Cut(strings.ToLower(strings.TrimRight(s.field, "[]")), ".")
	switch {
	case len(s.Enum) > 0:
		return pick(m.r, s.Enum...)
	case s.name == "Quantity":
		return pick[any](m.r, "1", "2", "100m", "0.5", "1Gi", "4Mi", "1e3", 3, "0")
	case s.name == "IntOrString":
		return pick[any](m.r, 0, 1, 80, "25%", "100%", "http")
	case s.name == "Time":
		return pick(m.r, fixedTime, oracle.FixedYear+"03-03T04:05:06Z")
	case s.name == "MicroTime":
		return pick(m.r, oracle.FixedYear+"02-03T04:05:06.000007Z", oracle.FixedYear+"03-03T04:05:06.000000Z")
	case s.Format == "byte":
		return pick(m.r, "YQ==", "e30=")
	case s.Type == "boolean":
		return chance(m.r, 60)
	case strings.HasSuffix(name, "nodeport"):
		return 30000 + m.slot
	case s.Type == "integer" || s.Type == "number":
		return pick(m.r, 0, 1, 1, 2, 3, 10, 80, 600, 3600)
	case s.Type != "string":
		return map[string]any{"a": pick[any](m.r, 1, "b")}
	case strings.HasPrefix(name, "clusterip"):
		return pick(m.r, "None", fmt.Sprint("10.96.0.", 100+m.slot))
	case len(s.hints) > 0 && chance(m.r, 50):
		return pick(m.r, s.hints...)
	}
	return m.text(strings.TrimSuffix(name, "s"))
}

// text returns a string for a field whose lowercase singular name is given.
func (m *mutator) text(name string) string {
	ends := func(suffixes ...string) bool {
		for _, suffix := range suffixes {
			if strings.HasSuffix(name, suffix) {
				return true
			}
		}
		return false
	}
	switch {
	case name == "statu":
		return pick(m.r, "True", "False", "Unknown")
	case name == "type" || name == "reason":
		return pick(m.r, "Ready", "Complete", "Failed", "Approved", "Denied", "Available", "example.com/A")
	case ends("cidr", "range", "except"):
		return pick(m.r, "10.1.0.0/16", "10.1.2.0/24", "2001:db8::/64")
	case ends("ip", "addresse", "address", "nameserver"):
		return pick(m.r, "10.1.2.3", "10.1.2.4", "2001:db8::1")
	case ends("path", "dir"):
		return pick(m.r, "/a", "/b/c", "a")
	case ends("expression"):
		return pick(m.r, "true", "1 < 2", "'a'", "object.a == 1", strings.Repeat("device.attributes.all(a, ", 4)+"true))))")
	case ends("driver", "drivername", "host"):
		return pick(m.r, "a.example.com", "b.example.com")
	case ends("signername", "key"):
		return pick(m.r, "example.com/a", "example.com/b")
	case ends("priorityclassname"):
		return pick(m.r, "system-cluster-critical", "a")
	}
	return pick(m.r, "a", "a", "b", "c", "main", "data", "a.example.com")
}

// unusualScalar returns a zero, extreme or invalid value for a schema without fields or items.
func (m *mutator) unusualScalar(s *schema) any {
	switch {
	case s.name == "Quantity":
		return pick[any](m.r, "0", "-1", "1n", "0.0001", "1500m", "1.5Gi", "9E", "", "x")
	case s.name == "IntOrString":
		return pick[any](m.r, 0, -1, 65536, "", "0%", "101%", "80", "A_ b")
	case s.name == "Time" || s.name == "MicroTime":
		return pick[any](m.r, nil, "", "0001-01-01T00:00:00Z", oracle.FixedYear+"02-03T04:05:06.5+01:00")
	case s.Format == "byte":
		return pick(m.r, "", "", "!")
	case s.Type == "boolean":
		return false
	case s.Type == "integer" || s.Type == "number":
		return pick[int64](m.r, 0, 0, 0, -1, -1, 101, 65536, 100001, math.MaxInt32, math.MaxInt32+1)
	case s.Type != "string":
		return pick[any](m.r, map[string]any{}, []any{}, "a", 0)
	}
	return unusualString(m.r)
}

func unusualString(r *rand.Rand) string {
	if chance(r, 35) {
		return ""
	}
	return pick(r, " ", " a", "A", "A_ b", "A_ b", "-a", "a.", "a.b", "a/b", "a/b/c", "../x", "/", "..", "*", "*.a.b", "%", "a=b", "a:b", "ä", "1", "true", "None",
		"kubernetes.io/a", "system:a", "10.1.2.3", "010.1.2.3", "127.0.0.1", "0.0.0.0", "::ffff:10.1.2.3", "2001:DB8::1", "10.1.2.3/8",
		strings.Repeat("a", 64), strings.Repeat("a", 254), strings.Repeat("a", 1025))
}
