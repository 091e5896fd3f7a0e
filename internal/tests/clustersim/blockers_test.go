package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// addBlocker stores a quota, a policy or a webhook that can deny the cluster's own writes.
func (w *workload) addBlocker() {
	const admission = "admissionregistration.k8s.io/v1"
	resources := pick(w.rand,
		`"*/*"`, "namespaces", "configmaps, secrets", "services, endpoints, endpointslices, servicecidrs", "pods, pods/binding", "pods/status",
		"nodes, nodes/status", "leases", "clusterroles, clusterrolebindings, roles, rolebindings, priorityclasses, flowschemas, apiservices",
		"persistentvolumes, persistentvolumeclaims, persistentvolumeclaims/status", "serviceaccounts, serviceaccounts/token")
	rules := fmt.Sprintf(`[{apiGroups: ["*"], apiVersions: ["*"], operations: [%s], resources: [%s]}]`, pick(w.rand, `"*"`, "CREATE", "UPDATE, DELETE"), resources)
	switch w.rand.IntN(3) {
	case 0:
		w.create("v1", "ResourceQuota", pick(w.rand, "default", "default", "kube-system", "kube-node-lease", appNamespace), w.name("quota"), `spec: {hard: {
  services: "1", configmaps: "1", pods: "4", count/endpointslices.discovery.k8s.io: "1", count/leases.coordination.k8s.io: "1"}}`)
	case 1:
		name := w.name("policy")
		w.sim.notef("  %s denies %s", name, rules)
		w.create(admission, "ValidatingAdmissionPolicy", "", name, fmt.Sprintf(`spec: {matchConstraints: {resourceRules: %s}, validations: [{expression: "false"}]}`, rules))
		w.create(admission, "ValidatingAdmissionPolicyBinding", "", name, fmt.Sprintf("spec: {policyName: %s, validationActions: [Deny]}", name))
	default:
		name := w.name("webhook")
		w.sim.notef("  %s checks %s", name, rules)
		w.create(admission, pick(w.rand, "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"), "", name, fmt.Sprintf(
			"webhooks: [{name: check.sim.example, failurePolicy: Fail, sideEffects: None, admissionReviewVersions: [v1], rules: %s, clientConfig: %s}]",
			rules, w.sim.admission.clientConfig()))
	}
}

func (w *workload) removeBlocker() {
	_ = w.delete(w.any("ResourceQuota", "ValidatingAdmissionPolicyBinding", "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"),
		metav1.DeletePropagationBackground) // the ledger has the outcome
}

// removeAllBlockers deletes them as an administrator would, including those whose creation was not acknowledged.
func (w *workload) removeAllBlockers(context.Context) error {
	var errs []error
	for _, o := range w.ledger {
		if o.blocks && !o.deleted {
			errs = append(errs, client.IgnoreNotFound(w.delete(o, metav1.DeletePropagationBackground)))
		}
	}
	return errors.Join(errs...)
}

func (w *workload) toggleWebhook() {
	hook, state := pick(w.rand, w.sim.admission, w.sim.conversion), pick(w.rand, "up", "refusing", "hanging")
	w.sim.notef("  the webhook at %s is %s", hook.host, state)
	if state == "up" {
		hook.start()
	} else {
		hook.kill(state == "hanging")
	}
}

// addDeadAPIService registers an API whose Service does not exist.
func (w *workload) addDeadAPIService() {
	group := w.name("dead") + ".example"
	w.create("apiregistration.k8s.io/v1", "APIService", "", "v1."+group, fmt.Sprintf(
		"spec: {group: %s, version: v1, groupPriorityMinimum: 100, versionPriority: 1, insecureSkipTLSVerify: true, service: {namespace: default, name: gone}}", group))
}

// damageBuiltin changes or deletes an object that the cluster creates for itself.
func (w *workload) damageBuiltin() {
	slice := "kubernetes"
	if p := w.sim.planes()[0]; p.disk != nil {
		slice += "-" + p.name
	}
	targets := []struct {
		object
		patch string
	}{
		{object{kind: kind.Service.Kind(), namespace: "default", name: "kubernetes"}, "spec: {ports: [{name: other, port: 1}]}"},
		{object{kind: kind.Endpoints.Kind(), namespace: "default", name: "kubernetes"}, "subsets: [{addresses: [{ip: 10.9.9.9}], ports: [{port: 1}]}]"},
		{object{kind: kind.EndpointSlice.Kind(), namespace: "default", name: slice}, "endpoints: [{addresses: [10.9.9.9]}]"},
		{object{kind: kind.ConfigMap.Kind(), namespace: "kube-system", name: "extension-apiserver-authentication"}, "{immutable: true, data: {client-ca-file: wrong}}"},
		{object{kind: kind.ConfigMap.Kind(), namespace: appNamespace, name: "kube-root-ca.crt"}, "data: {ca.crt: wrong}"},
		{object{kind: kind.ServiceAccount.Kind(), namespace: appNamespace, name: "default"}, ""},
		{object{kind: kind.ServiceCIDR.Kind(), name: "kubernetes"}, ""},
		{object{kind: kind.Namespace.Kind(), name: "kube-node-lease"}, ""},
		{object{kind: kind.Lease.Kind(), namespace: "kube-system", name: "keelson"}, "spec: {holderIdentity: nobody}"},
		{object{kind: kind.ClusterRole.Kind(), name: "system:discovery"}, "rules: []"},
		{object{kind: kind.ClusterRoleBinding.Kind(), name: "cluster-admin"}, "subjects: []"},
	}
	target := pick(w.rand, targets...)
	var err error
	if w.rand.IntN(2) == 0 && target.patch != "" {
		err = w.patch(&target.object, target.patch)
	} else {
		err = w.delete(&target.object, metav1.DeletePropagationBackground)
	}
	if err == nil {
		w.sim.count(builtinDamaged, 1)
	}
}

// deleteAll deletes everything that the workload has created.
func (w *workload) deleteAll(context.Context) error {
	var errs []error
	for _, o := range slices.Backward(w.ledger) {
		if o.namespace != appNamespace && !o.deleted {
			errs = append(errs, client.IgnoreNotFound(w.delete(o, metav1.DeletePropagationBackground)))
		}
	}
	return errors.Join(errs...)
}
