package authnconfig

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/yamlfile/yamlfiletest"
)

const sample = `apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
anonymous: {enabled: true, conditions: [{path: /version}]}
jwt:
- issuer: {url: "https://127.0.0.1", audiences: [tests]}
  claimValidationRules: [{claim: tenant, requiredValue: t}]
  claimMappings:
    username: {expression: claims.sub}
    groups: {claim: groups, prefix: ""}
    uid: {claim: id}
    extra: [{key: example.com/a, valueExpression: claims.a}]
  userValidationRules: [{expression: "true"}]
`

// The module compat checks testdata/fields.txt against k8s.io/apiserver, which this module must not require.
func TestEveryUpstreamFieldIsKnown(t *testing.T) {
	upstream, err := os.ReadFile("testdata/fields.txt")
	require.NoError(t, err)
	require.Subset(t, yamlfiletest.Fields[file](), strings.Fields(string(upstream)))
}

func TestFieldsWithoutEffectAreRejected(t *testing.T) {
	_, err := load([]byte(sample))
	require.NoError(t, err)
	for _, c := range []struct{ old, new, want string }{
		{"  claimMappings", "\tclaimMappings", "yaml: line"},
		{"audiences", "audience", `line 5: jwt[0].issuer: unknown field "audience"`},
		{"enabled: true", "enabled: false", "anonymous.conditions need anonymous.enabled"},
		{"audiences", "egressSelectorType: cluster, audiences", "jwt[0]: issuer.egressSelectorType is not supported"},
		{"requiredValue: t", "message: m", "claimValidationRules[0].message applies only to an expression"},
		{"claim: tenant", `expression: "true"`, "claimValidationRules[0].requiredValue applies only to a claim"},
		{`{expression: "true"}`, "{}", "userValidationRules[0]: want either"},
		{"claims.sub", "claims.sub, prefix: p", "claimMappings.username.prefix applies only to a claim"},
		{"claim: groups", "claim: groups, expression: claims.g", "claimMappings.groups: want a claim or an expression, not both"},
		{"claim: id", "claim: id, expression: claims.i", "claimMappings.uid: want a claim or an expression, not both"},
		{", valueExpression: claims.a", "", "extra[0]: want a key and a valueExpression"},
		{"claims.a}", "claims.a}, {key: example.com/a, valueExpression: claims.b}", `extra[1].key: "example.com/a" is given twice`},
	} {
		_, err := load([]byte(strings.Replace(sample, c.old, c.new, 1)))
		require.ErrorContains(t, err, c.want)
	}
}

func TestReloadRejectsAChangeOfAnonymous(t *testing.T) {
	first, err := load([]byte(sample))
	require.NoError(t, err)
	_, err = first.reload([]byte(strings.Replace(sample, "tests", "others", 1)))
	require.NoError(t, err)
	kept, err := first.reload([]byte(strings.Replace(sample, "/version", "/api", 1)))
	require.ErrorContains(t, err, "anonymous: a change needs a restart")
	require.Same(t, first.anonymous, kept.anonymous)
}
