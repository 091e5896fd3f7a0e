package laterfields

import (
	_ "embed"
	"reflect"
	"strings"
)

// served is generated from the schemas of package openapi, which take a hundred times longer to read, by
//
//	go test ./apiserver/internal/laterfields -run TestTable -args -write
//
//go:embed fields.txt
var served string

// table has a line for each model, in order: its name, and its properties. A property that holds another model, directly or in a list
// or a map, is written name=model. A model of the same package is written from its last dot on.
//
//	api.core.v1.Pod apiVersion kind metadata=apimachinery.pkg.apis.meta.v1.ObjectMeta spec=.PodSpec status=.PodStatus
type table string

// properties returns the properties of a model with the models that they hold, or nil if the table has no such model.
func (t table) properties(model string) map[string]string {
	line, found := t.line(model)
	if !found {
		return nil
	}
	properties := map[string]string{}
	for property := range strings.FieldsSeq(line) {
		name, holds, _ := strings.Cut(property, "=")
		if strings.HasPrefix(holds, ".") {
			holds = model[:strings.LastIndexByte(model, '.')] + holds
		}
		properties[name] = holds
	}
	return properties
}

// line is a binary search for a model's line. It returns what follows the name.
func (t table) line(model string) (string, bool) {
	for rest := string(t); rest != ""; {
		start := strings.LastIndexByte(rest[:len(rest)/2], '\n') + 1
		line, after, _ := strings.Cut(rest[start:], "\n")
		name, properties, _ := strings.Cut(strings.TrimSuffix(line, "\r"), " ")
		switch {
		case name == model:
			return properties, true
		case name < model:
			rest = after
		default:
			rest = rest[:start]
		}
	}
	return "", false
}

// modelOf returns the name of a Kubernetes type in the table, and "" for other types. It does not call OpenAPIModelName, because an
// application's struct inherits that method from a struct that it embeds.
func modelOf(t reflect.Type) string {
	path, ok := strings.CutPrefix(t.PkgPath(), "k8s.io/")
	if !ok {
		return ""
	}
	return strings.ReplaceAll(path, "/", ".") + "." + t.Name()
}
