package crd_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/crd"
)

func TestRulesThatAreExpensiveToCompile(t *testing.T) {
	p := start(t, crd.Config{})
	rules := func(n int, rule string) string {
		return "x: {type: string, x-kubernetes-validations: [" + strings.Repeat(`{rule: "`+rule+`"},`, n) + "]}"
	}
	for name, schema := range map[string]string{
		"long":     rules(1, strings.Repeat("1==1&&", 16_000)+"true"),
		"many":     rules(900, strings.Repeat("1==1&&", 100)+"true"),
		"doubling": rules(1, "[1]"+strings.Repeat(".map(a, {a: a})", 40)+" == []"),
		"nested":   rules(50, strings.Repeat("[", 200)+strings.Repeat("]", 200)+" == []"),
		"matches":  rules(10, "self.matches('"+strings.Repeat("a{1000}", 1000)+"')"),
		"pattern":  "x: {type: string, pattern: '" + strings.Repeat("a{1000}", 3000) + "'}",
	} {
		t.Run(name, func(t *testing.T) {
			message := p.bad(422, "POST", definitions, games(schema))
			require.Contains(t, message, "too expensive to compile")
			require.Contains(t, message, "properties[spec].properties[x]")
		})
	}
}

func TestDefaultsThatAreTooLarge(t *testing.T) {
	p := start(t, crd.Config{})
	text := strings.Repeat("x", 100_000)
	p.define(games("list: {type: array, items: {type: object, properties: {text: {type: string, default: " + text + "}}}}"))
	list := func(n int) string { return "{list: [" + strings.Repeat("{},", n) + "]}" }
	p.ok("POST", all, game("a", list(2)))
	require.Contains(t, p.bad(413, "POST", all, game("b", list(10_000))), "the defaults of its schema")
	require.Contains(t, p.bad(413, "PATCH", all+"/a", "spec: "+list(10_000), "Content-Type", "application/merge-patch+json"), "the defaults")
	require.Contains(t, p.bad(413, "PATCH", all+"/b?fieldManager=m", game("b", list(10_000)), "Content-Type", "application/apply-patch+yaml"),
		"the defaults")
}

// An operator with Go types sends the zero values of its structs, and so becomes their manager.
func TestOperatorsFinishDeletionsOverTheQuota(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games("template: {type: object, x-kubernetes-preserve-unknown-fields: true}"))
	apply := func(metadata string) {
		p.ok("PATCH", all+"/a?fieldManager=applier", "{apiVersion: example.com/v1, kind: Game, metadata: "+metadata+"}",
			"Content-Type", "application/apply-patch+yaml")
	}
	p.ok("POST", all, game("a, finalizers: [example.com/operator]", "{replicas: 1}"))
	apply("{name: a, finalizers: [example.com/applier]}")
	p.server.SetStorageQuota(1)
	p.ok("DELETE", all+"/a", "")
	used := p.server.StorageUsed()

	version := p.ok("GET", all+"/a", "")["metadata"].(map[string]any)["resourceVersion"].(string)
	metadata := "a, finalizers: [example.com/applier], resourceVersion: '" + version + "'"
	p.bad(507, "PUT", all+"/a", game(metadata, "{template: {data: "+strings.Repeat("x", 10_000)+"}}"))
	p.ok("PUT", all+"/a?fieldManager=operator", game(metadata, "{replicas: 1, template: {metadata: {}, spec: {resources: {}}}}"))
	require.LessOrEqual(t, p.server.StorageUsed(), used)
	apply("{name: a}")
	p.bad(404, "GET", all+"/a", "")
}
