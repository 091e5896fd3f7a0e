package audit_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/audit"
)

func TestPolicyMistakes(t *testing.T) {
	for rules, want := range map[string]string{
		"\t- level: None":                                "line 4: found character that cannot start any token",
		"- {level: None, users: [“ann”]}":                "line 4 has typographic quotes",
		"- {level: None, user: [ann]}":                   `line 4: rules[0]: unknown field "user": want one of level, users`,
		"- {level: None, resources: [{group: apps/v1}]}": `rules[0].resources: group "apps/v1": want an API group`,
		"- level: None\n---\nrules: [{level: Metadata}]": "line 5 begins a second document",
	} {
		_, err := audit.ReadPolicy([]byte("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules:\n" + rules))
		require.ErrorContains(t, err, want)
	}
}
