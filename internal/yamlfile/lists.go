package yamlfile

import (
	"cmp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// UnmarshalWithLists is Unmarshal for a file with top-level lists of which only some items are used. Decode those lists into []Value.
// An item needs no more than valid syntax until it is decoded itself.
func UnmarshalWithLists(data []byte, out any, lists ...string) error {
	root, err := parseSyntax(data)
	if err != nil || root == nil {
		return err
	}
	rest := *root
	rest.Content = slices.Clone(root.Content)
	for i := 0; root.Kind == yaml.MappingNode && i < len(root.Content); i += 2 {
		listed := slices.ContainsFunc(lists, func(name string) bool { return strings.EqualFold(name, root.Content[i].Value) })
		if listed && root.Content[i+1].Kind == yaml.SequenceNode {
			rest.Content[i+1] = &yaml.Node{Kind: yaml.SequenceNode}
		}
	}
	if err := check(&rest); err != nil {
		return err
	}
	return Value{node: root}.Decode(out)
}

// Field returns a field of an object, whatever is wrong with its other fields. It returns the zero Value if there is none.
func (v Value) Field(name string) Value {
	if found := findField(v.node, name, map[*yaml.Node]bool{}); found != nil {
		return v.child(name, found)
	}
	return Value{}
}

// findField also searches the mappings that are merged with <<. Their aliases have not been checked, and may form a cycle.
func findField(n *yaml.Node, name string, seen map[*yaml.Node]bool) (found *yaml.Node) {
	if n = resolve(n); n == nil || n.Kind != yaml.MappingNode || seen[n] {
		return nil
	}
	seen[n] = true
	for i := 0; i < len(n.Content); i += 2 {
		switch key, value := resolve(n.Content[i]), resolve(n.Content[i+1]); {
		case strings.EqualFold(key.Value, name):
			return value
		case key.ShortTag() != "!!merge":
		case value.Kind == yaml.SequenceNode:
			for _, merged := range value.Content {
				found = cmp.Or(found, findField(merged, name, seen))
			}
		default:
			found = findField(value, name, seen)
		}
	}
	return found
}
