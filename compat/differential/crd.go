package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"

	"github.com/keelson-dev/keelson/compat/oracle"
)

const (
	crdsPath    = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	customGroup = "${id}.example.com"
	crdPath     = crdsPath + "/widgets." + customGroup
	asTable     = "application/json;as=Table;v=v1;g=meta.k8s.io"
)

// customBuilder builds a sequence about one random CRD.
type customBuilder struct {
	schemaMaker
	steps      oracle.Sequence
	namespaced bool
	versions   []jsonObject
	revision   int                   // of the CRD
	sent       map[string]jsonObject // the latest body for each object
}

func newCustomBuilder(r *rand.Rand) *customBuilder {
	b := &customBuilder{schemaMaker: schemaMaker{r}, namespaced: chance(r, 80), sent: map[string]jsonObject{}}
	schema, subresources := b.root(), b.subresources()
	names := []string{"v1", "v1beta1", "v2"}[:pick(r, 1, 1, 1, 2, 2, 3)]
	storage := pick(r, names...)
	for i, name := range names {
		if i > 0 && chance(r, 50) {
			schema = b.evolve(schema)
		}
		if chance(r, 15) {
			subresources = b.subresources()
		}
		v := jsonObject{"name": name, "served": i == 0 || chance(r, 90), "storage": name == storage, "subresources": subresources}
		b.maybe(v, 10, "deprecated", true)
		b.versions = append(b.versions, b.withSchema(v, schema))
	}
	return b
}

func (b *customBuilder) subresources() jsonObject {
	out, scale := jsonObject{}, jsonObject{"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
	b.maybe(scale, 50, "labelSelectorPath", ".status.selector", ".spec.a")
	b.maybe(out, 75, "status", jsonObject{})
	b.maybe(out, 50, "scale", scale)
	return out
}

// withSchema returns a copy of a version with a schema, and printer columns and selectable fields for it.
func (b *customBuilder) withSchema(version, schema jsonObject) jsonObject {
	v := maps.Clone(version)
	columns, selectable := []any{jsonObject{"name": b.marker(), "type": "string", "jsonPath": ".metadata.name"}}, []any{}
	spec := subschemas(subschemas(schema)["spec"].(jsonObject))
	for _, name := range sortedNames(spec) {
		typ := spec[name].(jsonObject)["type"]
		canSelect := name != "1 z" && (typ == "string" || typ == "integer" || typ == "boolean")
		if canSelect {
			selectable = append(selectable, jsonObject{"jsonPath": ".spec." + name})
		}
		if name != "1 z" && chance(b.r, 60) {
			column := jsonObject{"name": name, "type": pick(b.r, "string", "string", "string", "integer", "number", "boolean", "date"),
				"jsonPath": ".spec." + name + pick(b.r, "", "", "", "", "[0]", "[*]", "[-1]", "[1:]", ".k1", ".a\\.b", "['k1']", "[*].name", `[?(@.name=="ab")].name`, "[?(@.port>1)].port", "[",
					"[1,0]", "[::2]", "['a.b']", `["k1"]`, `[?(@>"ab")]`, "[?(@==2)]", "[?(@.a)]")}
			b.maybe(column, 20, "priority", 1)
			columns = append(columns, column)
		}
	}
	v["schema"], v["additionalPrinterColumns"], v["selectableFields"] = jsonObject{"openAPIV3Schema": schema}, columns, selectable
	return v
}

// marker names a printer column that shows which revision of the CRD a server uses.
func (b *customBuilder) marker() string { return fmt.Sprint("Revision", b.revision) }

func (b *customBuilder) crd() jsonObject {
	scope := "Cluster"
	if b.namespaced {
		scope = "Namespaced"
	}
	return jsonObject{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": jsonObject{"name": "widgets." + customGroup},
		"spec": jsonObject{"group": customGroup, "scope": scope, "names": jsonObject{"plural": "widgets", "kind": "Widget"}, "versions": b.versionList()},
	}
}

func (b *customBuilder) versionList() []any {
	var out []any
	for _, v := range b.versions {
		out = append(out, cloneJSON(v))
	}
	shared := func(name string) bool {
		return !slices.ContainsFunc(b.versions, func(v jsonObject) bool { return !reflect.DeepEqual(v[name], b.versions[0][name]) })
	}
	if shared("schema") != shared("selectableFields") && chance(b.r, 95) { // this is invalid
		delete(out[0].(jsonObject), "selectableFields")
	}
	return out
}

func (b *customBuilder) add(step oracle.Step) { b.steps = append(b.steps, step) }

func (b *customBuilder) served() []jsonObject {
	return slices.DeleteFunc(slices.Clone(b.versions), func(v jsonObject) bool { return v["served"] != true })
}

func (b *customBuilder) collection(v jsonObject) string {
	if b.namespaced {
		return fmt.Sprintf("/apis/%s/%s/namespaces/default/widgets", customGroup, v["name"])
	}
	return fmt.Sprintf("/apis/%s/%s/widgets", customGroup, v["name"])
}

// await waits until every version is served by the current revision of the CRD, from a filled watch cache.
func (b *customBuilder) await() {
	for _, v := range b.served() {
		b.add(oracle.Step{Method: http.MethodGet, Path: b.collection(v) + "?resourceVersion=0", Accept: asTable, Until: b.marker(), Unchecked: true, Fixed: true})
	}
}

func (b *customBuilder) install() {
	b.add(oracle.Step{Method: http.MethodPost, Path: crdsPath, Body: b.crd(), Required: true})
	b.add(oracle.Step{Method: http.MethodGet, Path: crdPath, Until: "InitialNamesAccepted", Unchecked: true})
	b.await()
}

// changeCRD changes schemas, and may move the storage version or remove a version.
func (b *customBuilder) changeCRD() {
	b.revision++
	storage := pick(b.r, b.versions...)["name"]
	moves, shared := chance(b.r, 40), b.evolve(schemaOf(b.versions[0]))
	for i, v := range b.versions {
		b.versions[i] = b.withSchema(v, pick(b.r, shared, shared, schemaOf(v)))
		if moves {
			b.versions[i]["storage"] = v["name"] == storage
		}
	}
	if last := len(b.versions) - 1; last > 0 && b.versions[last]["storage"] != true {
		if b.versions[last]["served"] = chance(b.r, 70); !moves && chance(b.r, 40) {
			b.versions = b.versions[:last]
		}
	}
	b.add(oracle.Step{Method: http.MethodPatch, Path: crdPath, Type: mergePatch, Body: jsonObject{"spec": jsonObject{"versions": b.versionList()}}, Required: true, Fixed: true})
	b.await()
}

func schemaOf(version jsonObject) jsonObject {
	return version["schema"].(jsonObject)["openAPIV3Schema"].(jsonObject)
}

// uninstall ends the sequence.
func (b *customBuilder) uninstall() oracle.Sequence {
	b.add(oracle.Step{Method: http.MethodDelete, Path: crdPath, Cleanup: true})
	return b.steps
}

// customResources is the family that writes and reads the objects of a random CRD, and may change the CRD on the way.
func customResources(r *rand.Rand) oracle.Sequence {
	b := newCustomBuilder(r)
	b.install()
	names := []string{"o1", "o2", "o3"}
	for _, name := range names {
		b.create(name)
		for range 4 + r.IntN(8) {
			b.use(name)
		}
	}
	if chance(r, 60) {
		b.changeCRD()
		for _, name := range names {
			for range 3 + r.IntN(4) {
				b.use(name)
			}
		}
	}
	b.list(pick(r, b.served()...))
	return b.uninstall()
}

func (b *customBuilder) values() valueMaker { return valueMaker{b.r, pick(b.r, 1, 1, 1, 3, 8, 20)} }

// body returns a new object, or the one that was sent last with a small change or none.
func (b *customBuilder) body(v jsonObject, name string, values valueMaker) jsonObject {
	parts, body := subschemas(schemaOf(v)), maps.Clone(b.sent[name])
	if body == nil || chance(b.r, 20) {
		body = jsonObject{}
	}
	for _, part := range []string{"spec", "status", "other"} {
		switch s, ok := parts[part].(jsonObject); {
		case !ok:
		case body[part] == nil && chance(b.r, 90):
			body[part] = values.value(s)
		case body[part] != nil && chance(b.r, 55):
			body[part] = values.vary(s, body[part])
		}
	}
	metadata := jsonObject{"name": name}
	b.maybe(metadata, 15, "labels", jsonObject{"a": "b"}, jsonObject{"a": "c", "d": ""}, jsonObject{})
	body["apiVersion"], body["kind"], body["metadata"] = fmt.Sprint(customGroup, "/", v["name"]), "Widget", metadata
	if values.odd < 8 {
		b.sent[name] = body
	}
	return body
}

// query returns the options of a write.
func (b *customBuilder) query() string {
	return "?fieldManager=" + pick(b.r, "m1", "m1", "m2", "m3") + pick(b.r, "", "", "", "", "", "", "", "&fieldValidation=Strict", "&fieldValidation=Ignore", "&dryRun=All")
}

// create tries a few objects until one is probably valid.
func (b *customBuilder) create(name string) {
	v := pick(b.r, b.served()...)
	for _, odd := range []int{20, 4, 1} {
		delete(b.sent, name)
		step := oracle.Step{Method: http.MethodPost, Path: b.collection(v) + b.query(), Body: b.body(v, name, valueMaker{b.r, odd})}
		if chance(b.r, 40) {
			step.Method, step.Path, step.Type = http.MethodPatch, b.collection(v)+"/"+name+b.query(), applyPatch
		}
		if odd == 20 && chance(b.r, 3) {
			step.Edits = []oracle.Edit{{Path: pick(b.r, "apiVersion", "kind"), Remove: true}}
		}
		b.add(step)
	}
}

// use adds a request about an object.
func (b *customBuilder) use(name string) {
	v := pick(b.r, b.served()...)
	subresource, subresources := pick(b.r, "", "", "", "/status"), v["subresources"].(jsonObject)
	if subresources["status"] == nil && chance(b.r, 90) {
		subresource = ""
	}
	path := b.collection(v) + "/" + name
	step := oracle.Step{Method: http.MethodPatch, Path: path + subresource + b.query()}
	switch n := b.r.IntN(100); {
	case n < 30:
		step.Type, step.Body = applyPatch, b.body(v, name, b.values())
		step.Path += pick(b.r, "", "&force=true")
	case n < 55:
		before := b.sent[name]
		step.Type, step.Body = mergePatch, (&mutator{r: b.r}).mergeDiff(nil, before, b.body(v, name, b.values()))
		delete(step.Body.(jsonObject), "apiVersion")
	case n < 60:
		part := pick(b.r, "spec", "status")
		step.Type, step.Body = jsonPatch, []any{jsonObject{"op": pick(b.r, "add", "add", "replace", "remove"), "path": "/" + part, "value": b.body(v, name, b.values())[part]}}
	case n < 75:
		b.add(oracle.Step{Method: http.MethodGet, Path: path})
		body := b.body(v, name, b.values())
		part := pick(b.r, "spec", "spec", "status")
		edits := []oracle.Edit{{Path: part, Value: body[part]}}
		step.Method, step.Body, step.From, step.Edits = http.MethodPut, body, "Widget", pick(b.r, nil, edits, edits, edits)
	case n < 80:
		step.Type, step.Body = mergePatch, jsonObject{"metadata": pick(b.r, jsonObject{"labels": jsonObject{"e": "f"}}, jsonObject{"labels": nil},
			jsonObject{"managedFields": []any{jsonObject{}}}, jsonObject{"unknown": 1}, jsonObject{"annotations": jsonObject{"a b": ""}})}
	case n < 84:
		step.Path, step.Type = path+"?dryRun=All", mergePatch // so that no finalizer keeps the CRD from being deleted
		step.Body = jsonObject{"metadata": jsonObject{"finalizers": []any{pick(b.r, "a", "a.b", "a.b/c", "orphan", "a b")}}}
	case n < 94 && (subresources["scale"] != nil || chance(b.r, 10)):
		step = b.scale(path, name)
	case n < 97:
		step = oracle.Step{Method: http.MethodGet, Path: path + subresource, Accept: pick(b.r, "", asTable)}
	default:
		b.list(v)
		return
	}
	b.add(step)
}

func (b *customBuilder) scale(path, name string) oracle.Step {
	// The count is always new. After a write of the same count, apimachinery has two entries for one manager, and drops either at random.
	spec := pick(b.r, jsonObject{"replicas": 10 + len(b.steps)}, jsonObject{"replicas": 10 + len(b.steps)}, jsonObject{"replicas": -1})
	step := oracle.Step{Method: http.MethodPatch, Path: path + "/scale" + b.query(),
		Body: jsonObject{"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": jsonObject{"name": name}, "spec": spec}}
	switch b.r.IntN(4) {
	case 0:
		return oracle.Step{Method: http.MethodGet, Path: path + "/scale"}
	case 1:
		step.Method = http.MethodPut
	case 2:
		step.Type, step.Body = mergePatch, jsonObject{"spec": spec}
	default:
		step.Type, step.Path = applyPatch, step.Path+pick(b.r, "", "&force=true")
	}
	if chance(b.r, 30) {
		step.Edits = []oracle.Edit{{Path: "metadata." + pick(b.r, "labels", "annotations"), Value: pick[any](b.r, nil, jsonObject{}, jsonObject{"a": "b"})}}
		if step.Type == applyPatch && chance(b.r, 50) { // The change of the metadata is rejected, so the count is not written.
			step.Edits = append(step.Edits, oracle.Edit{Path: "spec", Remove: true})
		}
	}
	return step
}

func (b *customBuilder) list(v jsonObject) {
	step := oracle.Step{Method: http.MethodGet, Path: b.collection(v), Accept: pick(b.r, "", asTable)}
	if chance(b.r, 60) {
		field := ".spec.a"
		if selectable := v["selectableFields"].([]any); len(selectable) > 0 {
			field = pick(b.r, selectable...).(jsonObject)["jsonPath"].(string)
		}
		step.Path += "?fieldSelector=" + field[1:] + pick(b.r, "%3D", "!%3D") + pick(b.r, "ab", "2", "true", "")
	}
	b.add(step)
}
