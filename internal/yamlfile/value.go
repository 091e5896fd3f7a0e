package yamlfile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Unmarshal decodes a file of one document into the pointer out, by the json tags of its fields. An empty file changes nothing.
//
// An unknown field, a duplicate field, a value of the wrong type and a second document are errors, which give the line, the path of the
// field and what would be right. Field names match in any case, as in encoding/json. A string field gets the text as it is written,
// so that 0123, 1.10 and no need no quotes.
func Unmarshal(data []byte, out any) error {
	root, err := Parse(data)
	if err != nil {
		return err
	}
	return Value{node: root}.Decode(out)
}

// Parse returns the syntax tree of a file of one document, or nil if the file is empty. Its keys are unique and its aliases are bounded.
func Parse(data []byte) (*yaml.Node, error) {
	root, err := parseSyntax(data)
	if err != nil || root == nil {
		return nil, err
	}
	if err := check(root); err != nil {
		return nil, err
	}
	return root, nil
}

func parseSyntax(data []byte) (*yaml.Node, error) {
	docs, err := Documents(data)
	if err != nil || len(docs) == 0 {
		return nil, err
	}
	if err := docs[0].checkComments(); err != nil {
		return nil, err
	}
	// With the padding, nodes and errors have the line numbers of the file.
	padded := append([]byte(strings.Repeat("\n", docs[0].Line-1)), docs[0].Text...)
	var root yaml.Node
	if err := yaml.Unmarshal(padded, &root); err != nil {
		return nil, err
	}
	if len(docs) > 1 {
		return nil, fmt.Errorf("line %d begins a second document: want only one", docs[1].Line)
	}
	if len(root.Content) == 0 {
		return nil, nil
	}
	return root.Content[0], nil
}

// check rejects pasted characters, placeholders, duplicate keys and unbounded aliases.
func check(n *yaml.Node) error {
	if err := cmp.Or(checkPasted(n), checkPlaceholders(n)); err != nil {
		return err
	}
	if err := n.Decode(new(any)); err != nil {
		return fmt.Errorf("yaml: %s", strings.Join(strings.Fields(strings.TrimPrefix(err.Error(), "yaml: ")), " "))
	}
	return nil
}

// checkPasted finds the characters that YAML takes for a part of an unquoted value, although they were meant as its syntax.
// The parser accepts them, so a token or a rule would silently be another one.
func checkPasted(n *yaml.Node) error {
	const noBreakSpaces, typographicQuotes = "\u00a0\u2007\u202f", "“”„‘’‚"
	if n.Kind == yaml.ScalarNode && n.Style == 0 {
		first, _ := utf8.DecodeRuneInString(n.Value)
		last, _ := utf8.DecodeLastRuneInString(n.Value)
		for _, space := range noBreakSpaces {
			atEdge := first == space || last == space
			if atEdge || strings.Contains(n.Value, ":"+string(space)) || strings.HasPrefix(n.Value, "-"+string(space)) {
				return fmt.Errorf("line %d has a no-break space, and YAML wants ordinary ones", n.Line)
			}
		}
		if strings.ContainsRune(typographicQuotes, first) && strings.ContainsRune(typographicQuotes, last) {
			return fmt.Errorf(`line %d has typographic quotes, and YAML wants " or '`, n.Line)
		}
	}
	for _, child := range n.Content {
		if err := checkPasted(child); err != nil {
			return err
		}
	}
	return nil
}

// Value is a part of a file. Unmarshal leaves a field of this type for the caller to decode, or not. The zero value is an absent field.
type Value struct {
	node *yaml.Node
	path string
	item bool // it is an item of a list, which UnmarshalWithLists has not checked
}

// Decode decodes the value as Unmarshal does.
func (v Value) Decode(out any) error {
	if v.item {
		if err := check(v.node); err != nil {
			return err
		}
	}
	return v.into(reflect.ValueOf(out).Elem())
}

func (v Value) errorf(format string, args ...any) error {
	if v.path == "" {
		return fmt.Errorf("line %d: %w", v.node.Line, fmt.Errorf(format, args...))
	}
	return fmt.Errorf("line %d: %s: %w", v.node.Line, v.path, fmt.Errorf(format, args...))
}

func (v Value) into(out reflect.Value) error {
	v.node = resolve(v.node)
	if v.node == nil || v.node.ShortTag() == "!!null" {
		return nil
	}
	switch target := out.Addr().Interface().(type) {
	case *Value:
		*target = v
		return nil
	case *[]byte:
		if v.throughJSON(target) != nil {
			return v.errorf("want base64")
		}
		return nil
	case json.Unmarshaler, *any:
		return v.throughJSON(target)
	}
	switch out.Kind() {
	case reflect.Pointer:
		out.Set(reflect.New(out.Type().Elem()))
		return v.into(out.Elem())
	case reflect.Struct:
		return v.intoStruct(out)
	case reflect.Map:
		return v.intoMap(out)
	case reflect.Slice:
		return v.intoSlice(out)
	}
	// The decoder would cut off the fraction of a number.
	fraction := v.node.ShortTag() == "!!float" && (out.CanInt() || out.CanUint())
	if v.node.Kind == yaml.ScalarNode && !fraction && v.node.Decode(out.Addr().Interface()) == nil {
		return nil
	}
	switch {
	case out.Kind() == reflect.String:
		return v.errorf("want a string")
	case out.Kind() == reflect.Bool:
		return v.errorf("want true or false, without quotes")
	case out.CanFloat():
		return v.errorf("want a number")
	}
	return v.errorf("want a whole number that fits in %s", out.Kind())
}

func (v Value) throughJSON(out any) error {
	var generic any
	if err := v.node.Decode(&generic); err != nil {
		return v.errorf("%w", err)
	}
	data, err := json.Marshal(generic)
	if err == nil {
		err = json.Unmarshal(data, out)
	}
	if err != nil {
		return v.errorf("%w", err)
	}
	return nil
}

func (v Value) intoSlice(out reflect.Value) error {
	if v.node.Kind != yaml.SequenceNode {
		return v.errorf("want a list, such as [a, b]")
	}
	out.Set(reflect.MakeSlice(out.Type(), len(v.node.Content), len(v.node.Content)))
	for i, item := range v.node.Content {
		if err := (Value{node: item, path: fmt.Sprintf("%s[%d]", v.path, i), item: true}).into(out.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (v Value) intoMap(out reflect.Value) error {
	if v.node.Kind != yaml.MappingNode {
		return v.errorf("want keys with values, such as {a: b}")
	}
	out.Set(reflect.MakeMap(out.Type()))
	for _, e := range entries(v.node) {
		item := reflect.New(out.Type().Elem()).Elem()
		if err := v.child(e.key.Value, e.value).into(item); err != nil {
			return err
		}
		out.SetMapIndex(reflect.ValueOf(e.key.Value).Convert(out.Type().Key()), item)
	}
	return nil
}

func (v Value) intoStruct(out reflect.Value) error {
	names, fields := fieldsOf(out)
	if v.node.Kind != yaml.MappingNode {
		return v.errorf("want an object with the fields %s", strings.Join(names, ", "))
	}
	given := make([]bool, len(names))
	for _, e := range entries(v.node) {
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, e.key.Value) })
		switch {
		case i < 0:
			return Value{node: e.key, path: v.path}.errorf("unknown field %q: want one of %s", e.key.Value, strings.Join(names, ", "))
		case given[i]:
			return Value{node: e.key, path: v.path}.errorf("duplicate field %q: want %s only once", e.key.Value, names[i])
		}
		given[i] = true
		if err := v.child(names[i], e.value).into(fields[i]); err != nil {
			return err
		}
	}
	return nil
}

func (v Value) child(name string, node *yaml.Node) Value {
	return Value{node: node, path: strings.TrimPrefix(v.path+"."+name, ".")}
}

// fieldsOf returns the fields of a struct, including those of embedded structs, with their names in JSON.
func fieldsOf(object reflect.Value) (names []string, fields []reflect.Value) {
	for i := range object.NumField() {
		field := object.Type().Field(i)
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case name == "" && field.Anonymous && field.Type.Kind() == reflect.Struct:
			moreNames, more := fieldsOf(object.Field(i))
			names, fields = append(names, moreNames...), append(fields, more...)
		case name == "-" || !field.IsExported():
		case name == "":
			names, fields = append(names, field.Name), append(fields, object.Field(i))
		default:
			names, fields = append(names, name), append(fields, object.Field(i))
		}
	}
	return names, fields
}

type entry struct{ key, value *yaml.Node }

// entries returns the entries of a mapping, followed by those that it merges with << and does not override.
func entries(mapping *yaml.Node) []entry {
	var own []entry
	var merged []*yaml.Node
	seen := map[string]bool{}
	for i := 0; i < len(mapping.Content); i += 2 {
		key, value := resolve(mapping.Content[i]), resolve(mapping.Content[i+1])
		switch {
		case key.ShortTag() != "!!merge":
			own = append(own, entry{key, value})
			seen[key.Value] = true
		case value.Kind == yaml.SequenceNode:
			merged = value.Content
		default:
			merged = []*yaml.Node{value}
		}
	}
	for _, other := range merged {
		for _, e := range entries(resolve(other)) {
			if !seen[e.key.Value] {
				own = append(own, e)
				seen[e.key.Value] = true
			}
		}
	}
	return own
}

func resolve(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}
