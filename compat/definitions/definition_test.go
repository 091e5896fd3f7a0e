package definitions

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestDefinitions compares the validation of whole schemas: how costs multiply and add up, messages, and old values.
func TestDefinitions(t *testing.T) {
	s := start(t)
	costly := "x-kubernetes-validations: [{rule: 'self.all(x, x.contains(self[0]))'}]"
	for name, props := range map[string]string{
		"message with a number":       `{type: integer, x-kubernetes-validations: [{rule: self > 3, messageExpression: "'must not be ' + string(self)"}]}`,
		"message with a text":         `{type: string, x-kubernetes-validations: [{rule: self > 'a', messageExpression: "'must not be ' + self"}]}`,
		"message that costs too much": `{type: array, items: {type: string}, x-kubernetes-validations: [{rule: self.size() > 3, messageExpression: "self.all(x, self.all(y, x.contains(y))) ? 'a' : 'b'"}]}`,
		"message with a format":       `{type: string, maxLength: 30, x-kubernetes-validations: [{rule: self > 'a', messageExpression: "'%s is bad'.format([self])"}]}`,
		"message that is none":        `{type: string, maxLength: 30, x-kubernetes-validations: [{rule: self > 'a', messageExpression: "self.size()"}]}`,
		"message that is wrong":       `{type: string, maxLength: 30, x-kubernetes-validations: [{rule: self > 'a', messageExpression: "self.nope"}]}`,
		"rule that is wrong":          `{type: string, x-kubernetes-validations: [{rule: self.nope, optionalOldSelf: true}]}`,
		"rule that is no truth":       `{type: string, x-kubernetes-validations: [{rule: self}]}`,
		"rule that is none":           `{type: string, x-kubernetes-validations: [{rule: " "}]}`,
		"old value, optional":         `{type: string, x-kubernetes-validations: [{rule: "oldSelf.orValue('') != self", optionalOldSelf: true}, {rule: "!oldSelf.hasValue() || oldSelf.value().matches('a')", optionalOldSelf: true}]}`,
		"old value, not used":         `{type: string, x-kubernetes-validations: [{rule: "self != 'a'", optionalOldSelf: false}]}`,
		"old value in a list":         `{type: array, maxItems: 5, items: {type: string, maxLength: 5, x-kubernetes-validations: [{rule: self == oldSelf}]}}`,
		"old value in a set":          `{type: array, maxItems: 5, x-kubernetes-list-type: set, items: {type: string, maxLength: 5, x-kubernetes-validations: [{rule: self == oldSelf}]}}`,
		"old value in a list by key":  `{type: array, maxItems: 5, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a], items: {type: object, required: [a], properties: {a: {type: string, maxLength: 5, x-kubernetes-validations: [{rule: self == oldSelf}]}}}}`,
		"old value in an atomic map":  `{type: object, x-kubernetes-map-type: atomic, properties: {a: {type: object, properties: {b: {type: string, x-kubernetes-validations: [{rule: self == oldSelf}]}}}}}`,
		"list in a list":              `{type: array, maxItems: 20, items: {type: array, maxItems: 30, items: {type: string, maxLength: 100, x-kubernetes-validations: [{rule: "self.matches('^[a-z]+$')"}]}}}`,
		"list without limit":          `{type: array, items: {type: object, required: [a], properties: {a: {type: string, maxLength: 10, x-kubernetes-validations: [{rule: "self.matches('^[a-z]+$')"}]}}, x-kubernetes-validations: [{rule: "self.a != 'b'"}]}}`,
		"nothing fits":                `{type: array, maxItems: 0, items: {type: string, x-kubernetes-validations: [{rule: "self.matches('a')"}]}}`,
		"many that are costly":        `{type: object, properties: {a: {type: array, items: {type: string, maxLength: 40}, ` + costly + `}, b: {type: array, items: {type: string, maxLength: 40}, ` + costly + `}, c: {type: string, x-kubernetes-validations: [{rule: "self != 'a'"}]}}}`,
		"whole object":                `{type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: "self.metadata.name.matches('^[a-z]+$') && self.kind == self.apiVersion"}]}`,
		"unknown fields":              `{type: object, x-kubernetes-preserve-unknown-fields: true, properties: {a: {type: string}}, x-kubernetes-validations: [{rule: self.b == 1}]}`,
		"names that are words":        `{type: object, properties: {namespace: {type: string}, a.b: {type: string}, 1a: {type: string}, if: {type: integer}}, x-kubernetes-validations: [{rule: "self.__namespace__ == self.a__dot__b || self.__if__ > 1"}, {rule: "self.namespace == 'a'"}]}`,
	} {
		for _, entries := range []uint64{0, 1, 1000} {
			data := definition(t, mapOf(props, entries))
			assert.Equal(t, upstream(t, data), s.create(t, path+"?dryRun=All", data), "%s, in a map of %d", name, entries)
		}
	}
	for name, props := range map[string]string{
		"name":                 `{type: object, x-kubernetes-validations: [{rule: "self.metadata.name.matches('^[a-z]+$')"}, {rule: "self.metadata.labels.size() > 1"}]}`,
		"name with a length":   `{type: object, properties: {metadata: {type: object, properties: {name: {type: string, maxLength: 10}}}}, x-kubernetes-validations: [{rule: "self.metadata.name.matches('^[a-z]+$')"}]}`,
		"total, hundred times": `{type: object, properties: {a: {type: array, maxItems: 100, items: {type: string, maxLength: 5000, x-kubernetes-validations: [` + hundred(`{rule: "self.matches('^[a-z]+$')"}`) + `]}}}}`,
	} {
		data := definition(t, props)
		assert.Equal(t, upstream(t, data), s.create(t, path+"?dryRun=All", data), name)
	}
}

// TestRulesWithoutType checks that a rule on a schema without a type is an internal error, as upstream.
func TestRulesWithoutType(t *testing.T) {
	s := start(t)
	for _, props := range []string{
		`{x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: self == oldSelf}]}`,
		`{type: array, items: {x-kubernetes-preserve-unknown-fields: true}, x-kubernetes-validations: [{rule: self.size() > 1}]}`,
	} {
		data := definition(t, mapOf(props, 1))
		require.Contains(t, upstream(t, data)[0], "Internal error")
		require.Equal(t, upstream(t, data), s.create(t, path+"?dryRun=All", data))
	}
}

func hundred(rule string) string { return strings.Repeat(rule+", ", 99) + rule }
