package crd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	// slowPattern takes a thousand steps for each letter, so the limit is at about 50,500 letters.
	slowPattern = "pattern: '[a-z]{1,500}!'"
	tooSlow     = "too expensive to match"
)

// slowText matches slowPattern at its end.
func slowText(letters int) string { return strings.Repeat("a", letters) + "!" }

func TestPatternsThatAreExpensiveToMatch(t *testing.T) {
	for name, c := range map[string]struct{ schema, value, want string }{
		"one string": {schema: "{type: string, " + slowPattern + "}", value: slowText(51_000), want: "spec.x: Forbidden"},
		"list": {
			schema: "{type: array, items: {type: string, " + slowPattern + "}}", value: "[" + strings.Repeat(slowText(1000)+",", 100) + "]",
		},
		"map": {
			schema: "{type: object, additionalProperties: {type: string, " + slowPattern + "}}",
			value:  fmt.Sprintf("{a: %[1]s, b: %[1]s}", slowText(30_000)),
		},
		"combined": {
			schema: "{type: object, properties: {a: {type: string}}, not: {anyOf: [{properties: {a: {" + slowPattern + "}}}]}}",
			value:  "{a: " + slowText(51_000) + "}",
		},
		"many patterns": {
			schema: "{type: array, items: {type: string, allOf: [" + strings.Repeat("{pattern: '^a'},", 1000) + "]}}",
			value:  "[" + strings.Repeat("a,", 2000) + "]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := start(t, crd.Config{})
			p.define(games("x: " + c.schema))
			message := p.bad(422, "POST", all, game("a", "{x: "+c.value+"}"))
			require.Contains(t, message, tooSlow)
			require.Contains(t, message, c.want)
		})
	}
}

func TestPatternsInDefaultsRulesAndTags(t *testing.T) {
	p := start(t, crd.Config{})
	property := ": {type: string, " + slowPattern + ", default: " + slowText(30_000) + "}\n"
	require.Contains(t, p.bad(422, "POST", definitions, games("a"+property+"b"+property)), tooSlow)

	p.define(games(`x: {type: string, maxLength: 100000, x-kubernetes-validations: [{rule: "self.matches('[a-z]{1,500}!')"}]}`))
	p.ok("POST", all, game("a", "{x: "+slowText(1000)+"}"))
	require.Contains(t, p.bad(422, "POST", all, game("b", "{x: "+slowText(20_000)+"}")), "cost")

	type spec struct {
		X string `json:"x" pattern:"[a-z]{1,500}!"`
	}
	notes, err := crd.Tagged(kind.Must(kind.Define[spec, struct{}]("example.com/v1", "Note")))
	require.NoError(t, err)
	note := notes.New()
	note.Name, note.Spec.X = "a", slowText(51_000)
	require.ErrorContains(t, notes.Kind().Validate(note, nil).ToAggregate(), tooSlow)
	require.Empty(t, notes.Kind().Validate(note, note))
}

func TestOrdinaryPatternsMatchLargeObjects(t *testing.T) {
	p := start(t, crd.Config{})
	p.define(games(`names: {type: array, items: {type: string, pattern: '^[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?$'}}
words: {type: array, items: {type: string, pattern: '[a-z]{1,63}'}}
data: {type: string, pattern: '^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$'}
short: {type: string, maxLength: 10, ` + slowPattern + `}`))
	list := "[" + strings.Repeat(strings.Repeat("a", 63)+",", 10_000) + "]"
	p.ok("POST", all, game("a", "{names: "+list+", words: "+list+"}"))
	p.ok("POST", all, game("b", "{data: "+strings.Repeat("QUJD", 500_000)+"}"))
	require.Contains(t, p.bad(422, "POST", all, game("c", "{short: "+slowText(60_000)+"}")), "Too long")
}

func TestPatternCostOfUpdates(t *testing.T) {
	p := start(t, crd.Config{})
	schema := func(pattern string) string {
		return games("x: {type: object, additionalProperties: {type: string, " + pattern + "}}")
	}
	const header, merge = "Content-Type", "application/merge-patch+json"
	p.define(schema(""))
	p.ok("POST", all, game("stored, finalizers: [example.com/hold]", "{x: {a: "+slowText(60_000)+"}}"))
	p.redefine(schema(slowPattern))

	p.ok("POST", all, game("grows", "{x: {a: "+slowText(50_000)+"}}"))
	require.Contains(t, p.bad(422, "PATCH", all+"/grows", "spec: {x: {b: "+slowText(1000)+"}}", header, merge), tooSlow)

	p.ok("PATCH", all+"/stored", "{metadata: {finalizers: null}, spec: {x: {b: b!}}}", header, merge)
	require.Contains(t, p.bad(422, "PATCH", all+"/stored", "spec: {x: {c: "+slowText(60_000)+"}}", header, merge), tooSlow)
}

func TestAStoredObjectAboveTheCostOfRulesStaysUsable(t *testing.T) {
	p := start(t, crd.Config{})
	schema := func(rules string) string {
		return games("other: {type: string}\nx: {type: string, maxLength: 100000, x-kubernetes-validations: [" + rules + "]}")
	}
	const header, merge = "Content-Type", "application/merge-patch+json"
	p.define(schema(""))
	p.ok("POST", all, game("a", "{x: "+slowText(20_000)+"}"))
	p.redefine(schema(`{rule: "self.matches('[a-z]{1,500}!')"}`))
	p.ok("PATCH", all+"/a", "spec: {other: changed}", header, merge)
	require.Contains(t, p.bad(422, "PATCH", all+"/a", "spec: {x: "+slowText(20_001)+"}", header, merge), "cost")
}
