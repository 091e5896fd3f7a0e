package policy_test

import (
	"context"
	"fmt"
	"log"

	registration "k8s.io/api/admissionregistration/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/policy"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// A policy counts as soon as a binding puts it to use. In a keelson.Cluster the plugin is there already.
func ExampleNew() {
	ctx, stop := context.WithCancel(context.Background())
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	s, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds(), AdmissionFrom: func(c client.Client) []admission.Plugin {
		return []admission.Plugin{policy.New(c)}
	}})
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()

	apply := func(manifest string) error {
		_, err := client.Apply(ctx, s.Client(authn.System("admin")), s.Kinds(), []byte(manifest))
		return err
	}
	fmt.Println(apply(`
apiVersion: v1
kind: Namespace
metadata: {name: default}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: labelled}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]}
  validations: [{expression: "has(object.metadata.labels) && 'team' in object.metadata.labels", message: say whose it is}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: labelled}
spec: {policyName: labelled, validationActions: [Deny]}
`))
	fmt.Println(apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: mine, labels: {team: a}}}"))
	fmt.Println(apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: stray}}"))
	stop()
	fmt.Println(<-done, st.Close())
	// Output:
	// <nil>
	// <nil>
	// apply configmaps default/stray: configmaps "stray" is forbidden: ValidatingAdmissionPolicy 'labelled' with binding 'labelled' denied request: say whose it is
	// <nil> <nil>
}

// A field that no Deployment has is a mistake that nothing refuses. Run writes what is found into the status of each policy.
func ExampleChecker_Check() {
	kinds, err := kind.NewSet(kind.Deployment.Kind())
	if err != nil {
		log.Fatal(err)
	}
	// Check asks nobody: any client will do.
	checker, err := policy.NewChecker(struct{ client.Client }{}, func() *kind.Set { return kinds }, nil)
	if err != nil {
		log.Fatal(err)
	}
	p := kind.ValidatingAdmissionPolicy.New()
	p.Spec.MatchConstraints = &registration.MatchResources{ResourceRules: []registration.NamedRuleWithOperations{
		{APIGroups: []string{"apps"}, APIVersions: []string{"v1"}, Resources: []string{"deployments"}},
	}}
	p.Spec.Validations = []registration.Validation{{Expression: "object.spec.replicas <= 5"}, {Expression: "object.spec.replica <= 5"}}
	for _, w := range checker.Check(p) {
		fmt.Println(w.FieldRef)
		fmt.Print(w.Warning)
	}
	// Output:
	// spec.validations[1].expression
	// apps/v1, Kind=Deployment: ERROR: <input>:1:12: undefined field 'replica'
	//  | object.spec.replica <= 5
	//  | ...........^
}
