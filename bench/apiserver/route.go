package main

import (
	"fmt"
	"strings"
)

const (
	// routeCRDSource is where the file for -route-crd is published.
	routeCRDSource = "config/crd/standard/gateway.networking.k8s.io_httproutes.yaml of github.com/kubernetes-sigs/gateway-api v1.4.1"

	routesPath = "/apis/gateway.networking.k8s.io/v1/namespaces/default/httproutes"

	wideGroups = 30

	// schemalessRouteCRD stands in for the real CRD in the tiny plan.
	schemalessRouteCRD = `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",
"metadata":{"name":"httproutes.gateway.networking.k8s.io","annotations":{"api-approved.kubernetes.io":"unapproved"}},
"spec":{"group":"gateway.networking.k8s.io","scope":"Namespaced","names":{"plural":"httproutes","kind":"HTTPRoute"},"versions":[{"name":"v1","served":true,
"storage":true,"subresources":{"status":{}},"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}]}}`

	routeStatusForm = `{"status":{"parents":[{"parentRef":{"name":"gateway"},"controllerName":"example.com/gateway",
"conditions":[{"type":"Accepted","status":"True","reason":"Accepted","message":"pass %d","lastTransitionTime":"2026-01-01T00:00:00Z"}]}]}}`
)

// newRoute returns an HTTPRoute with four rules, in JSON. Each revision has different backends.
func newRoute(name string, revision int) string {
	rules := make([]string, 4)
	for i := range rules {
		rules[i] = fmt.Sprintf(`{"matches":[{"path":{"type":"PathPrefix","value":"/%[1]s/%[2]d"},"headers":[{"name":"x-version","value":"v%[2]d"}]}],
"filters":[{"type":"RequestHeaderModifier","requestHeaderModifier":{"set":[{"name":"x-route","value":"%[1]s"}]}}],
"backendRefs":[{"name":"stable-%[3]d","port":8080,"weight":90},{"name":"canary-%[3]d","port":8080,"weight":10}]}`, name, i, revision)
	}
	return fmt.Sprintf(`{"apiVersion":"gateway.networking.k8s.io/v1","kind":"HTTPRoute","metadata":{"name":"%[1]s","labels":{"app":"%[1]s"}},
"spec":{"parentRefs":[{"name":"gateway","sectionName":"https"}],"hostnames":["%[1]s.example.com"],"rules":[%[2]s]}}`, name, strings.Join(rules, ","))
}

// newWideCRD returns a CRD with about 25 kB of schema, in one of wideGroups groups.
func newWideCRD(n int) string {
	fields := make([]string, 12)
	for i := range fields {
		fields[i] = fmt.Sprintf(`"field%d":{"type":"string","description":"Field %[1]d of resource %d. %s"}`, i, n, strings.Repeat("It configures the resource. ", 4))
	}
	blocks := make([]string, 5)
	for i := range blocks {
		blocks[i] = fmt.Sprintf(`"block%d":{"type":"array","items":{"type":"object","properties":{%s}}}`, i, strings.Join(fields, ","))
	}
	part := `{"type":"object","properties":{` + strings.Join(blocks, ",") + `}}`
	return fmt.Sprintf(`{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"%[1]s.g%[2]d.bench.keelson.dev"},
"spec":{"group":"g%[2]d.bench.keelson.dev","scope":"Cluster","names":{"plural":"%[1]s","kind":"Wide%[3]d"},"versions":[{"name":"v1","served":true,"storage":true,
"subresources":{"status":{}},"schema":{"openAPIV3Schema":{"type":"object","properties":{"spec":%[4]s,"status":%[4]s}}}}]}}`, widePlural(n), n%wideGroups, n, part)
}

func widePlural(n int) string { return fmt.Sprintf("wide%ds", n) }
