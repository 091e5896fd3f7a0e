package builtin_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	nodeManifest   = "apiVersion: v1\nkind: Node\nmetadata: {name: a}\n"
	policyManifest = "apiVersion: admissionregistration.k8s.io/v1\nkind: ValidatingAdmissionPolicy\nmetadata: {name: a}\n" +
		"spec: {validations: [{expression: 'true'}], matchConstraints: {resourceRules: [{operations: [CREATE], apiGroups: [''], apiVersions: [v1], resources: [pods]}]}}\n"
)

// edgeRules tests the boundaries of rules for which the other tables test typical values.
func edgeRules() []rules {
	affinity := func(a, b string) string {
		return "nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: " + a + ", operator: Exists}, {key: " + b + ", operator: Exists}]}]}}"
	}
	selector := func(expression string) string {
		return "{spec: {selectors: [{cel: {expression: '" + expression + "'}}]}}"
	}
	return []rules{{
		valid: podOf("", ""),
		creates: []rule{
			{"{spec: {containers: [{name: a, image: a, envFrom: [{configMapRef: {name: app-}}, {secretRef: {name: app-}}]}]}}", nil},
			{"{metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: '-01'}}}", nil},
			{"{metadata: {annotations: {scheduler.alpha.kubernetes.io/tolerations: '1'}}}", []string{
				`metadata.annotations: Invalid value: "scheduler.alpha.kubernetes.io/tolerations": json: cannot unmarshal number into Go value of type []core.Toleration`}},
			{"{spec: {hostIPC: true, securityContext: {sysctls: [{name: kernel.shm_next_id, value: '1'}, {name: kernel.shmmax, value: '1'}]}}}", []string{
				`spec.securityContext.sysctls[1].name: Invalid value: "kernel.shmmax": may not be specified when 'hostIPC' is true`}},
			{"{metadata: {annotations: {kubernetes.io/config.mirror: a}}, spec: {nodeName: a, resourceClaims: [{name: a, resourceClaimName: a}], " +
				"containers: [{name: a, image: a, resources: {claims: [{name: a}]}}]}}", []string{"[]: Forbidden: static pods do not support resource claims"}},
			{"{spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, matchLabelKeys: [a, a], " +
				"labelSelector: {matchLabels: {a: b}, matchExpressions: [{key: a, operator: Exists}]}}]}}", []string{`spec.topologySpreadConstraints[0][1]: Invalid value: "a"`}},
		},
		updates: []rule{
			{"{spec: {schedulingGates: [{name: a}, {name: a}]}}", []string{`spec.schedulingGates[1]: Duplicate value: "a"`, "spec.schedulingGates[1].name: Forbidden"}},
		},
	}, {
		valid: nodeManifest,
		creates: []rule{
			{`{metadata: {annotations: {scheduler.alpha.kubernetes.io/taints: '[{"key": "a"}]'}}}`, []string{"metadata.annotations.scheduler.alpha.kubernetes.io/taints[0].effect: Required value"}},
		},
	}, {
		valid: "apiVersion: v1\nkind: PersistentVolume\nmetadata: {name: a}\nspec: {accessModes: [ReadWriteOnce], capacity: {storage: 1}, local: {path: /a}, " +
			affinity("beta.kubernetes.io/os", "topology.kubernetes.io/zone") + "}\n",
		updates: []rule{
			{"{spec: {" + affinity("kubernetes.io/os", "topology.kubernetes.io/zone") + "}}", nil},
			{"{spec: {" + affinity("beta.kubernetes.io/os", "failure-domain.beta.kubernetes.io/zone") + "}}", []string{"nodeAffinity: Invalid value"}},
		},
	}, {
		valid: "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: a}\nspec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}\n",
		creates: []rule{
			{"{spec: {dataSource: {kind: PersistentVolumeClaim, name: b}, dataSourceRef: {apiGroup: '', kind: PersistentVolumeClaim, name: b}}}", []string{"spec: Invalid value"}},
		},
	}, {
		valid: "apiVersion: v1\nkind: LimitRange\nmetadata: {name: a}\nspec: {limits: [{type: Pod, min: {cpu: 100m}, max: {cpu: 300m}, maxLimitRequestRatio: {cpu: 3}}]}\n",
	}, {
		valid: deploymentOf("", ""),
		creates: []rule{
			{"{metadata: {annotations: {deprecated.deployment.rollback.to: '-1'}}}", []string{"spec.rollback.version: Invalid value: -1: must be greater than or equal to 0"}},
		},
	}, {
		valid: policyManifest,
		creates: []rule{
			{"{spec: {paramKind: {apiVersion: apps/, kind: A}}}", []string{`spec.paramKind.apiVersion: Invalid value: "apps/": version must be specified`}},
			{"{spec: {variables: [{name: a-b, expression: '1'}]}}", []string{`spec.variables[0].name: Invalid value: "a-b": must be a valid CEL identifier`}},
			{"{spec: {matchConstraints: {resourceRules: [{operations: [CREATE], apiGroups: [''], apiVersions: [v1], resources: [pods, '*']}]}}}", nil},
		},
	}, {
		valid: "apiVersion: resource.k8s.io/v1\nkind: DeviceClass\nmetadata: {name: a}\n",
		creates: []rule{
			{selector(`device.attributes["a.example.com"].model.matches("^a.*") && device.attributes["a.example.com"].exists(k, k.startsWith("a"))`), nil},
			{selector(`cel.bind(a, device.attributes["a.example.com"], a.model.lowerAscii() == "a")`), nil},
			{selector(strings.Repeat("device.attributes.all(a, ", 4) + "true))))"), []string{"spec.selectors[0].cel.expression: Forbidden: too complex, exceeds cost limit"}},
		},
	}}
}

func TestStatusEdges(t *testing.T) {
	const ended, running = "{name: init, state: {terminated: {exitCode: 1}}}", "{name: init, state: {running: {}}}"
	withInit := podOf("initContainers: [{name: init, image: a}], ", "")
	for name, c := range map[string]struct {
		manifest, before, after string
		want                    []string
	}{
		"init container restarts": {withInit, "{status: {initContainerStatuses: [" + ended + "]}}", "{status: {initContainerStatuses: [" + running + "]}}", nil},
		"init container in the other list": {withInit, "{status: {containerStatuses: [" + ended + "]}}", "{status: {containerStatuses: [" + running + "]}}",
			[]string{"status.containerStatuses[0].state: Forbidden"}},
		"node annotation": {nodeManifest, "{}", "{metadata: {annotations: {scheduler.alpha.kubernetes.io/preferAvoidPods: a}}}",
			[]string{"metadata.annotations.AvoidPods: Invalid value"}},
		"job condition twice": {jobOf("", "restartPolicy: Never, "), "{}",
			"{status: {startTime: '2020-01-01T00:00:00Z', conditions: [{type: Failed, status: 'False'}, {type: Failed, status: 'True'}]}}",
			[]string{"status.conditions: Invalid value: cannot set Failed=True condition without the FailureTarget=true condition"}},
	} {
		t.Run(name, func(t *testing.T) {
			k, obj, errs := created(t, c.manifest)
			require.Empty(t, errs)
			contains(t, k.ValidateStatus(patched(t, k, obj, c.after), patched(t, k, obj, c.before)), c.want)
		})
	}
}

func TestErrorsStoredThroughStatusBlockUpdates(t *testing.T) {
	for manifest, stored := range map[string]string{
		nodeManifest:                     "{status: {addresses: [{type: Hostname, address: a}, {type: Hostname, address: a}]}}",
		serviceOf("ports: [{port: 80}]"): "{metadata: {annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 10.0.0.0/8}}}",
	} {
		k, obj, _ := created(t, manifest)
		old := patched(t, k, obj, stored)
		require.Len(t, pass(k, k.Copy(old), old), 1, stored)
		old.SetDeletionTimestamp(new(metav1.Now()))
		old.SetFinalizers([]string{"example.com/a"})
		require.Len(t, pass(k, k.Copy(old), old), 1, "also once it is deleted")
		finalized := k.Copy(old)
		finalized.SetFinalizers(nil)
		require.Empty(t, pass(k, finalized, old), "finalizers can be removed")
	}
}

func TestPodSubresources(t *testing.T) {
	k, old, _ := created(t, podOf("", ", resources: {requests: {cpu: 1}}"))
	write := func(subresource string, old *corev1.Pod, patch string) (*corev1.Pod, []string) {
		into := old.DeepCopy()
		k.Parts[subresource].Take(into, patched(t, k, old, patch))
		return into, texts(k.Parts[subresource].Validate(into, old))
	}
	_, errs := write("resize", old.(*corev1.Pod), "{spec: {resources: {limits: {hugepages-2Mi: 2Mi}}}}")
	require.Equal(t, []string{"spec: Forbidden: only cpu and memory resources are mutable at pod-level"}, errs)

	sized, errs := write("resize", old.(*corev1.Pod), "{spec: {resources: {requests: {cpu: 2}}}}")
	require.Empty(t, errs)
	kept, errs := write("resize", sized, "{spec: {resources: null}}")
	require.Empty(t, errs)
	require.Equal(t, "2", kept.Spec.Resources.Requests.Cpu().String())

	debugged, errs := write("ephemeralcontainers", sized,
		"{spec: {ephemeralContainers: [{name: a, image: a, imagePullPolicy: Never, terminationMessagePolicy: File, lifecycle: {stopSignal: SIGINT}}]}}")
	require.Empty(t, errs)
	require.Nil(t, debugged.Spec.EphemeralContainers[0].Lifecycle)
}

func TestDaemonSetWarnsOfChangedTemplatesOnly(t *testing.T) {
	k, old, _ := created(t, strings.Replace(deploymentOf("", "nodeSelector: {beta.kubernetes.io/os: linux}, "), "Deployment", "DaemonSet", 1))
	require.Len(t, k.Warnings(old, nil), 1)
	d := k.Copy(old).(*appsv1.DaemonSet)
	d.Spec.MinReadySeconds, d.Generation = 1, old.GetGeneration()+1
	require.Empty(t, pass(k, d, old))
	require.Empty(t, k.Warnings(d, old))
	d.Spec.Template.Spec.Hostname = "a"
	require.Empty(t, pass(k, d, old))
	require.Len(t, k.Warnings(d, old), 1)
}

func TestFieldRefIsJSONPath(t *testing.T) {
	k, old, _ := created(t, policyManifest)
	for ref, want := range map[string]string{
		"spec.validations[0].expression":       "",
		`$..a['b.c', *][1:-1:2][?(@.a=="))")]`: "",
		`.a\.b "x\n" -1.5 a/b} text {.c`:       "",
		"/":                                    "unrecognized character in action: U+002F '/'",
		"10.1.2.3":                             "cannot parse number 10.1.2.3",
		"-a":                                   "cannot parse number -",
		".. ..":                                "invalid multiple recursive descent",
		"a[":                                   "unterminated array",
		"a[b]":                                 "invalid array index b",
		"a[1:-]":                               "array index - is not a number",
		"a[?(@.b":                              "unterminated filter",
		"a[?(@.b)":                             "unclosed array expect ]",
		"a[?(@.b==%)]":                         "unrecognized character in action: U+0025 '%'",
		"'a":                                   "unterminated quoted string",
		`'\q'`:                                 `unquote string '\q' error invalid syntax`,
		"a\nb":                                 "unclosed action",
	} {
		p := k.Copy(old).(*admissionv1.ValidatingAdmissionPolicy)
		p.Status.TypeChecking = &admissionv1.TypeChecking{ExpressionWarnings: []admissionv1.ExpressionWarning{{FieldRef: ref, Warning: "a"}}}
		errs := k.ValidateStatus(p, old)
		if want == "" {
			require.Empty(t, errs, ref)
			continue
		}
		require.Len(t, errs, 1, ref)
		require.Equal(t, "invalid JSONPath: "+want, errs[0].Detail, ref)
	}
}

func TestAStoredNodeWithAnInvalidAnnotationStaysWritable(t *testing.T) {
	k, obj, _ := created(t, nodeManifest)
	old := obj.(*corev1.Node)
	old.ResourceVersion, old.Annotations = "1", map[string]string{corev1.TaintsAnnotationKey: "dedicated=a:NoSchedule"}
	n := old.DeepCopy()
	n.Spec.Unschedulable = true
	require.Empty(t, k.Validate(n, old))
	require.Empty(t, k.ValidateStatus(n, old))
	n.Annotations[corev1.TaintsAnnotationKey] = "1"
	require.NotEmpty(t, k.ValidateStatus(n, old))
}
