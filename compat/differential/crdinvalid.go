package main

import (
	"maps"
	"math/rand/v2"
	"net/http"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// oddKeywords returns keywords that are invalid in many places of a schema.
func oddKeywords(r *rand.Rand) jsonObject {
	text := jsonObject{"type": "string"}
	rule := func(field string, values ...any) jsonObject {
		out := jsonObject{"rule": "self == self"}
		out[field] = pick(r, values...)
		return jsonObject{xRules: []any{out}}
	}
	one := func(keyword string, values ...any) jsonObject { return jsonObject{keyword: pick(r, values...)} }
	return pick(r,
		one("type", nil, "null", "text", "object", "array", "string", "integer"), one("format", "nonsense", "int32", "date-time"), one("nullable", true),
		one("default", nil, 1, "ab", "", []any{}, jsonObject{}, jsonObject{"unknown": 1}, jsonObject{"a": nil}, []any{"ab", "ab"}),
		one("pattern", "(", "^x"), one("uniqueItems", true), one("enum", []any{}, []any{nil}, []any{jsonObject{}}), one("multipleOf", 0, -1, 0.5),
		one(pick(r, "maxLength", "maxItems", "maxProperties", "minimum"), nil, -1, 0, 1<<40), one("required", []any{"missing"}, []any{}),
		one(pick(r, "id", "$schema", "$ref", "title", "description"), "a"), one("example", 1), one("externalDocs", jsonObject{"url": "/a"}),
		one(pick(r, "patternProperties", "definitions", "dependencies"), jsonObject{"a": text}, jsonObject{"a": jsonObject{"id": "a"}}),
		one("additionalItems", true, text), one("items", nil, text, []any{text}, jsonObject{}), one("additionalProperties", true, false, text, jsonObject{}),
		one("properties", nil, jsonObject{"metadata": text}, jsonObject{"kind": jsonObject{"type": "integer"}}, jsonObject{"kind": jsonObject{"type": "string", "default": ""}},
			jsonObject{"metadata": jsonObject{"type": "object", "properties": jsonObject{pick(r, "name", "labels"): jsonObject{"type": "string", "default": "a/b"}}}}),
		one(xPreserve, true, false, nil), one(xEmbedded, true), one(xEither, true), one(xMapType, "atomic", "granular", "other", nil),
		one(xListType, "atomic", "set", "map", "other", nil), one(xListKeys, []any{"a"}, []any{"name", "name"}, []any{"missing"}, nil),
		rule("rule", "", " ", "1", "self.", "nothing", "self == oldSelf", "true\n|| true", "self.missing", "self + 1 > 0", "self.all(a, self.all(b, self.all(c, a == b)))",
			"'a'.matches('(')", "duration('x') > duration('1s')", "[1, 'a'].size() > 0", "dyn(true)",
			"'a'.find('(') == ''", "quantity('1').sign() == 1", "cidr('::/0').isMask()", "ip('a').family() == 4"),
		rule("message", " ", "a\nb"), rule("messageExpression", " ", "1", "self.", "string(self)", "'a' + self"), rule("reason", "", "Other"),
		rule("optionalOldSelf", true, false), rule("fieldPath", " ", "a", ".", ".a", ".a.b", "[0]", "['a']", `["a"]`, ".a[", "['a\\q']", ".a\n", ".k1.a"),
	)
}

// oddSpec returns an edit of a CRD that is invalid for many CRDs.
func oddSpec(r *rand.Rand) oracle.Edit {
	one := func(path string, values ...any) oracle.Edit {
		return oracle.Edit{Path: path, Value: pick(r, values...)}
	}
	const version = "spec.versions[0]."
	service := jsonObject{"namespace": pick(r, "", "a"), "name": pick(r, "", "a"), "port": pick(r, 0, 443, 70000), "path": pick(r, "/a", "a", "//", "/A_")}
	webhook := jsonObject{ // It is never called: the CRD is sent as a dry run.
		"conversionReviewVersions": pick(r, []any{"v1"}, []any{"v1"}, nil, []any{"v2"}, []any{"v1", "v1", "V"}),
		"clientConfig":             pick(r, nil, jsonObject{}, jsonObject{"service": service}, jsonObject{"url": pick(r, "https://127.0.0.1/", "http://127.0.0.1", "https://127.0.0.1?a#b", "")}),
	}
	return pick(r,
		one("spec.scope", "", "Other", "Cluster", "Namespaced"), one("spec.group", "", "${id}", "${id}.k8s.io", "${id}_"), one("spec.preserveUnknownFields", true),
		one("spec.names."+pick(r, "plural", "singular", "kind", "listKind"), "", "Widget", "a b", "others"),
		one("spec.names."+pick(r, "shortNames", "categories"), []any{"w"}, []any{"W", ""}), one("metadata."+pick(r, "name", "generateName"), "${id}", "${id}_"),
		one("spec.conversion", jsonObject{}, jsonObject{"strategy": "Other"}, jsonObject{"strategy": pick(r, "None", "Webhook", "Webhook"), "webhook": webhook}),
		one("spec.versions", nil), one(version+"name", "", "V1", "v2"), one(version+"storage", true, false), one(version+"schema", nil, jsonObject{}),
		one(version+"deprecationWarning", "", "old", "a\n"), one(version+"subresources", nil, jsonObject{"status": jsonObject{}}),
		one(version+"subresources.scale."+pick(r, "specReplicasPath", "statusReplicasPath", "labelSelectorPath"), "", "spec.a", ".spec", ".status.a", ".spec.a[0]"),
		one(version+"additionalPrinterColumns[0]."+pick(r, "name", "type", "format", "jsonPath"), "", "other", ".[", "date"),
		one(version+"selectableFields[0].jsonPath", "", "spec", ".", ".spec", ".spec.a", ".spec.a.k1", ".spec['a']", ".metadata.name", ".status.replicas", ".spec.", ".kind"),
		one("status.storedVersions", []any{"v9"}),
	)
}

// oddCRD returns the builder's CRD with a few unusual keywords or fields.
func (b *customBuilder) oddCRD() any {
	crd := b.crd()
	var edits []oracle.Edit
	for range 1 + b.r.IntN(2) {
		if chance(b.r, 25) {
			edits = append(edits, oddSpec(b.r))
			continue
		}
		s, odd := b.somewhere(schemaOf(pick(b.r, crd["spec"].(jsonObject)["versions"].([]any)...).(jsonObject))), oddKeywords(b.r)
		if chance(b.r, 15) {
			odd = pick(b.r, jsonObject{"not": odd}, jsonObject{pick(b.r, "allOf", "anyOf", "oneOf"): []any{odd}})
		}
		maps.Copy(s, odd)
	}
	return oracle.Apply(crd, edits...)
}

// invalidCRDs is the family that creates CRDs as dry runs, most of them invalid.
func invalidCRDs(r *rand.Rand) oracle.Sequence {
	b := newCustomBuilder(r)
	for range 3 {
		b.add(oracle.Step{Method: http.MethodPost, Path: crdsPath + "?dryRun=All", Body: b.oddCRD()})
	}
	return b.steps
}

// changedCRDs is the family that updates an established CRD and its status.
func changedCRDs(r *rand.Rand) oracle.Sequence {
	b := newCustomBuilder(r)
	b.install()
	b.add(oracle.Step{Method: http.MethodGet, Path: crdPath, Accept: pick(r, "", asTable)})
	for range 6 {
		step := oracle.Step{Method: http.MethodPatch, Path: crdPath + "?dryRun=All", Type: mergePatch, Body: jsonObject{"spec": oracle.At(b.oddCRD(), []any{"spec"})}}
		if chance(r, 25) {
			step.Path, step.Body = crdPath+"/status?dryRun=All", pick(r,
				jsonObject{"status": jsonObject{"storedVersions": pick(r, nil, []any{"v1"}, []any{"v9"}, []any{"v1", "v1"})}},
				jsonObject{"status": jsonObject{"acceptedNames": jsonObject{pick(r, "plural", "kind"): pick(r, "", "A b", "other")}}},
				jsonObject{"status": jsonObject{"conditions": nil}}, jsonObject{"spec": jsonObject{"scope": "Other"}, "metadata": jsonObject{"labels": jsonObject{"a": "b"}}})
		}
		b.add(step)
	}
	return b.uninstall()
}
