package definitions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/environment"
	"sigs.k8s.io/yaml"
)

// structuralOf reads a schema.
func structuralOf(t *testing.T, props string) *schema.Structural {
	t.Helper()
	given, internal := v1.JSONSchemaProps{}, apiextensions.JSONSchemaProps{}
	require.NoError(t, yaml.Unmarshal([]byte(props), &given), props)
	require.NoError(t, v1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(&given, &internal, nil))
	s, err := schema.NewStructural(&internal)
	require.NoError(t, err)
	return s
}

// estimate returns the result of upstream's compiler for a schema's rule.
func estimate(t *testing.T, props string) cel.CompilationResult {
	t.Helper()
	s := structuralOf(t, props)
	results, err := cel.Compile(s, model.SchemaDeclType(s, s.XEmbeddedResource), celconfig.PerCallLimit, environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion()), cel.NewExpressionsEnvLoader())
	require.NoError(t, err)
	require.Len(t, results, 1)
	return results[0]
}

// definition returns a CRD whose version has the given schema.
func definition(t *testing.T, props string) []byte {
	t.Helper()
	data, err := yaml.YAMLToJSON([]byte(`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: games.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: games, kind: Game}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: ` + props + "}}]"))
	require.NoError(t, err, props)
	return data
}

// mapOf returns a schema whose spec has a map of another schema, with at most the given number of entries. 0 means no bound.
func mapOf(props string, entries uint64) string {
	bound := ""
	if entries > 0 {
		bound = fmt.Sprintf("maxProperties: %d, ", entries)
	}
	return fmt.Sprintf("{type: object, properties: {spec: {type: object, %sadditionalProperties: %s}}}", bound, props)
}

// TestCost compares the estimated costs of rules. A server reports the cost with six digits when it is just above the limit, so the rule is
// put into a map that is large enough for that.
func TestCost(t *testing.T) {
	s := start(t)
	for _, group := range costs {
		for _, rule := range group.rules {
			t.Run(rule, func(t *testing.T) {
				props := withRule(group.schema, rule)
				cost := estimate(t, props)
				most := limit / max(cost.MaxCost, 1) // how many entries the rule may apply to
				for _, entries := range []uint64{0, 1, most, most + 1} {
					data := definition(t, mapOf(props, entries))
					require.Equal(t, upstream(t, data), s.create(t, path+"?dryRun=All", data), "upstream estimates %d, in a map of %d", cost.MaxCost, entries)
				}
			})
		}
	}
}

// withRule adds a rule to a schema.
func withRule(props, rule string) string {
	return strings.TrimSuffix(props, "}") + fmt.Sprintf(", x-kubernetes-validations: [{rule: %q}]}", rule)
}

// limit is the maximum cost of a rule.
const limit = 10_000_000

var costs = []struct {
	schema string
	rules  []string
}{
	{"{type: string}", []string{
		"self != ''", "self == oldSelf", "self.matches('^[a-z]+$')", "self.contains('abc')", "self.startsWith('abc')", "'abc'.startsWith(self)", "self.size() < 5", "self in ['a', 'b']",
		"self.split(',').all(x, x.matches('^a+$'))", "self.split(',', 3).size() == 2", "self.replace('a', 'bcd') != self", "self.replace('', 'b').size() > 1", "self.replace('abc', 'b') == 'a'", "self.lowerAscii() == self",
		"self.upperAscii().trim().substring(3) == ''", "self.indexOf('x') < 5", "self.lastIndexOf('x') == 2", "'%s.%s'.format([self, self]) == 'x'", "strings.quote(self) != ''", "self.charAt(3) == 'a'",
		"self + 'a' < 'b'", "(self == 'a' ? self : 'b').matches('x')", "string(self) == 'x'", "type(self) == string", "int(self) < 5", "duration(self) < duration('5s')", "timestamp(self) < timestamp('2000-01-01T00:00:00Z')",
		"self.find('[0-9]+') == '3'", "self.findAll('[0-9]+').size() == 3", "self.findAll('[0-9]+', 2).exists(x, x == 'a')", "self.find(self) == ''",
		"isQuantity(self) && quantity(self).isLessThan(quantity('5Gi'))", "quantity(self) == quantity('1')", "quantity(self) != quantity('1')", "quantity(self).add(quantity('1')).sub(1).asInteger() > 3", "sign(quantity(self)) == 1 || quantity(self).isInteger()",
		"isIP(self) && ip(self).family() == 4", "ip(self) == ip('1.2.3.4')", "ip(self) != ip('1.2.3.4')", "ip.isCanonical(self)", "string(ip(self)) == self", "ip(self).isLoopback()",
		"isCIDR(self) && cidr(self).containsIP('10.0.0.1')", "cidr('10.0.0.0/8').containsIP(self)", "cidr('10.0.0.0/8').containsIP(ip(self))", "cidr('10.0.0.0/8').containsCIDR(self)", "cidr('10.0.0.0/8').containsCIDR(cidr(self))", "cidr(self) == cidr(self).masked()",
		"cidr(self).prefixLength() < 24", "cidr(self).ip() == ip(self)",
		"isURL(self) && url(self).getScheme() == 'https'", "url(self) == url('/a')", "url(self).getQuery().all(k, k != '')", "url(self).getHost().endsWith('.com')",
		"isSemver(self) && semver(self).major() == 1", "semver(self, true).compareTo(semver('1.2.3')) > 0", "semver(self) == semver('1.0.0')", "isSemver(self, true)", "semver(self).isLessThan(semver('1.2.3-rc.2'))",
		"!format.dns1123Label().validate(self).hasValue()", "format.named('uuid').value().validate(self).orValue([]).size() == 0", "format.uri() == format.uri()",
		"cel.bind(x, self.split('.'), x.size() == 2 && x[0] == 'a')", "cel.bind(x, self, x.matches('a'))",
	}},
	{"{type: string, maxLength: 63}", []string{"self.matches('^[a-z]+$')", "self.split('.').all(x, x.size() < 5)", "self == oldSelf", "self.split('.').map(x, x + 'a').exists(x, x.matches('b'))"}},
	{"{type: string, enum: [a, \"b\\u00e4\", ccc]}", []string{"self == oldSelf", "self.matches('^[a-z]+$')"}},
	{"{type: string, enum: [a, null], nullable: true, maxLength: 3}", []string{"self.matches('^[a-z]+$')"}},
	{"{type: string, format: byte, maxLength: 30}", []string{"self == b'abc'", "string(self) == 'a'", "self.size() < 3"}},
	{"{type: string, format: byte}", []string{"self == b'abc'"}},
	{"{type: string, format: date-time}", []string{"self > timestamp('2000-01-01T00:00:00Z')", "self == oldSelf", "self.getFullYear() > 2000"}},
	{"{type: string, format: date}", []string{"self == oldSelf"}},
	{"{type: string, format: duration}", []string{"self <= duration('5m')"}},
	{"{type: string, format: uuid}", []string{"self == oldSelf"}},
	{"{type: integer}", []string{"self == oldSelf", "self + 1 > 5"}},
	{"{type: number}", []string{"self < 1.5"}},
	{"{type: boolean}", []string{"self || !oldSelf"}},
	{"{x-kubernetes-int-or-string: true}", []string{"type(self) == int ? self < 5 : self.matches('^[0-9]+%$')", "self == oldSelf", "string(self).matches('a')", "quantity(string(self)).isLessThan(quantity('1'))"}},
	{"{x-kubernetes-int-or-string: true, maxLength: 20}", []string{"type(self) == string && self.endsWith('%')", "type(self) == string && self.matches('%')"}},
	{"{type: array, items: {type: string}}", []string{
		"self.all(x, x != '')", "self.all(x, x.matches('^[a-z]+$'))", "self.exists_one(x, x == 'a')", "'a' in self", "self.isSorted()", "self.max() == 'x'", "self.indexOf('a') < 0", "self.join(',').size() < 200", "self.join() == ''", "self == oldSelf", "self[0] == 'a'",
		"self.filter(x, x.startsWith('a')).size() == 0", "self.map(x, x.size()).sum() < 5", "self.map(x, x.size() > 1, x).size() == 1", "sets.contains(self, ['a'])", "sets.intersects(self, oldSelf)", "sets.equivalent(self, ['a'])",
		"self.distinct().size() == self.size()", "self.sort() == self", "self.slice(0, 2).size() == 2", "self.reverse()[0] == 'a'", "self.first().hasValue()", "self.all(i, x, i < 5 && x != '')", "self.exists(i, x, x == 'a' && i == 0)",
		"self.transformList(i, x, x.size() + i).sum() > 4", "self.transformMap(i, x, x).size() == 3", "cel.bind(x, self, x.all(y, y != ''))", "self + ['a'] == oldSelf", "self.all(x, self.exists_one(y, x == y))",
	}},
	{"{type: array, maxItems: 20, items: {type: string, maxLength: 50}}", []string{
		"self.all(x, x.matches('^[a-z]+$'))", "self.all(x, self.exists_one(y, x == y))", "self.isSorted()", "self.join(',').matches('a')", "self.sort() == self", "self.distinct() == self", "self.indexOf('a') == 3", "sets.contains(oldSelf, self)",
		"self.all(x, x.split('.').all(y, y.matches('a')))", "self.filter(x, x.matches('a')).all(x, x.matches('b'))", "self.map(x, x.lowerAscii()).all(x, x.matches('b'))", "self.all(i, x, self.all(j, y, i == j || x != y))",
	}},
	{"{type: array, maxItems: 20, items: {type: integer}}", []string{"self.sum() < 5", "self.min() == 1", "self.isSorted()", "self.all(x, x in oldSelf)", "lists.range(5).all(x, x in self)", "self.sortBy(x, -x)[0] == 1"}},
	{"{type: array, items: {type: object, required: [name, value], properties: {name: {type: string, maxLength: 20}, value: {type: integer, default: 3}, more: {type: array, items: {type: string}}}}}", []string{
		"self.all(x, x.name != 'a' || x.value > 3)", "self.all(x, has(x.more) && x.more.all(y, y == x.name))", "self.exists(x, x == oldSelf[0])", "self.map(x, x.name).isSorted()", "self.all(x, self.filter(y, x.name == y.name).size() == 1)",
	}},
	{"{type: object, additionalProperties: {type: string}}", []string{
		"self.all(k, k.matches('^[a-z]+$'))", "self.all(k, self[k].matches('^[a-z]+$'))", "self.all(k, v, k != v)", "self.exists(k, v, v.matches('a'))", "'a' in self && self['a'] == 'b'", "self.size() < 4", "self == oldSelf", "self.transformMap(k, v, v + k).size() == 1",
		"self.transformMapEntry(k, v, {v: k}).size() == 1", "self.transformList(k, v, k).all(x, x.matches('a'))", "self.all(k, k in ['a', 'b'])", "has(self.a) && self.a == 'b'", "self.?a.orValue('') == 'b'",
	}},
	{"{type: object, maxProperties: 100, additionalProperties: {type: string, maxLength: 63}}", []string{
		"self.all(x, x in ['shop.example.com/a', 'shop.example.com/b'] || !x.find('^([^/]+)').endsWith('shop.example.com'))", "self.all(k, self[k].matches('^[a-z]+$'))", "self.all(k, v, v.matches(k))",
	}},
	{"{type: object, additionalProperties: {type: array, items: {type: string}}}", []string{"self.all(k, self[k].all(x, x != k))", "self.all(k, v, v.all(x, x.matches('a')))"}},
	{"{type: object, required: [a], properties: {a: {type: string}, b-c: {type: string, maxLength: 5}, d: {type: object, properties: {e: {type: array, maxItems: 3, items: {type: string}}}}, p: {x-kubernetes-int-or-string: true}, x: {type: object, x-kubernetes-preserve-unknown-fields: true}}}", []string{
		"self == oldSelf", "self.a.split(',').all(x, x.matches('^a+$'))", "has(self.b__dash__c) && self.b__dash__c.matches('^a+$')", "self.d.e.all(x, x.matches('a'))", "self.?d.e.orValue([]).all(x, x.matches('a'))", "self.?b__dash__c.orValue('').matches('a')",
		"self.?b__dash__c.hasValue()", "has(self.d) == has(oldSelf.d)", "[self.a, self.b__dash__c].all(x, x.matches('a'))", "[has(self.a), has(self.d)].filter(x, x).size() <= 1", "{'a': self.a}.all(k, k == self.a)", "[1, 2, 3].all(i, i > self.a.size())",
		"type(self.p) == int || self.p == 'a'", "type(self.p) == string ? self.p.matches('a') : true", "self.x == oldSelf.x", "cel.bind(x, self.d.e, x.all(y, y in x))", "cel.bind(x, self.?d.e.orValue([]), x.size() == 0 || x[0].matches('a'))", "dyn(self.a) == 1 || dyn(self.p) == 'a'", "string(self.p) == '1'",
		"quantity(string(self.p)).compareTo(quantity(self.a)) < 0", "(has(self.a) ? self.a : 'x').matches('a')", "self.a.matches(self.b__dash__c)", "self.d.e.map(x, x + self.a).all(x, x.matches('a'))", "self.d.e.filter(x, x != '').map(x, {'a': x}).all(x, x['a'].matches('b'))",
	}},
	{"{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true, required: [metadata, kind]}", []string{"self.metadata.name.matches('a')", "self.kind == 'Pod'", "self.metadata.generateName == self.apiVersion"}},
	{"{type: object, x-kubernetes-embedded-resource: true, properties: {metadata: {type: object, properties: {name: {type: string, maxLength: 10}}}}}", []string{"self.metadata.name.matches('a')", "self == oldSelf"}},
}
