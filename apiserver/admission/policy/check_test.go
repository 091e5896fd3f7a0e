package policy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/admission/policy"
)

// An expression that only an earlier release accepted may stay in a policy that is changed, but may not be added.
func TestStoredExpressions(t *testing.T) {
	p := start(t)
	plugin := policy.New(p.client)
	for _, c := range []struct{ variables, expression, want string }{
		{"", "quantity('1').sign() == 1", "no matching overload for 'sign'"},
		{"", "cidr('10.0.0.0/8').isMask()", "undeclared reference to 'isMask'"},
		{"", "variables == variables", "undeclared reference to 'variables'"},
		{"", "'a'.find('(') == ''", "Internal error: program instantiation failed"},
		{"{name: a, expression: request}", "variables.a.dryRun", "must evaluate to bool but got dyn"},
		{"{name: a__b, expression: 'true'}", "variables.a__underscores__b", "undefined field"},
	} {
		spec := func(before string) string {
			return "variables: [" + c.variables + "], validations: [" + before + `{expression: "` + c.expression + `"}]`
		}
		validate := func(spec, old string) error {
			return plugin.Validate(t.Context(), p.write("ValidatingAdmissionPolicy", spec, old))
		}
		require.ErrorContains(t, validate(spec(""), ""), c.want)
		require.ErrorContains(t, validate(spec(""), "validations: [{expression: 'true'}]"), c.want)
		require.NoError(t, validate(spec("{expression: 'true'}, "), spec("")))
		require.ErrorContains(t, validate(spec("{expression: '1'}, "), spec("")), "must evaluate to bool but got int")
	}
}
