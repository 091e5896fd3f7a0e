package policy_test

import (
	"context"
	"io"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestCallsOfHandlers(t *testing.T) {
	serve := func(context.Context, kind.Call) (io.ReadCloser, error) { return nil, nil }
	boxes := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Box")).
		With(kind.Strategy{Handlers: map[string]kind.Handler{"exec": {Get: serve}}})
	for rule, matches := range map[string]bool{
		`operations: [CONNECT], resources: ["*/*"]`:     true,
		`operations: ["*"], resources: [boxes/exec]`:    true,
		`operations: ["*"], resources: ["boxes/*"]`:     false,
		`operations: [CREATE], resources: [boxes/exec]`: false,
	} {
		t.Run(rule, func(t *testing.T) {
			p := start(t, boxes.Kind())
			p.apply(`{apiVersion: example.com/v1, kind: Box, metadata: {name: b, namespace: shop}}`)
			p.apply(head + `ValidatingAdmissionPolicy
metadata: {name: p}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [example.com], apiVersions: [v1], ` + rule + `}]}
  validations: [{expression: "request.operation == 'CONNECT' && oldObject == null && object.query.command[0] == 'ls'", message: only ls}]
---
` + head + `ValidatingAdmissionPolicyBinding
metadata: {name: b}
spec:
  policyName: p
  validationActions: [Deny]
  matchResources:
    namespaceSelector: {matchLabels: {stage: test}}
    resourceRules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*/*"]}]
`)
			run := func(command string) error {
				output, err := client.For(p.client, boxes).Stream(t.Context(), "shop", "b", "exec", url.Values{"command": {command}})
				if err != nil {
					return err
				}
				return output.Close()
			}
			require.NoError(t, run("ls"))
			if matches {
				require.ErrorContains(t, run("rm"), "only ls")
			} else {
				require.NoError(t, run("rm"))
			}
		})
	}
}
