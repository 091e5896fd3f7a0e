package https

import (
	"cmp"
	"encoding/base64"
	"slices"

	"go.yaml.in/yaml/v3"
)

// mapping is a YAML mapping. An absent one has no Node, and can only be read.
type mapping struct{ *yaml.Node }

// index returns the position of a key's value in Content, or -1.
func (m mapping) index(key string) int {
	for i := 0; m.Node != nil && m.Kind == yaml.MappingNode && i < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			return i + 1
		}
	}
	return -1
}

// value returns nil unless the key has a value of that kind.
func (m mapping) value(key string, kind yaml.Kind) *yaml.Node {
	if i := m.index(key); i >= 0 && m.Content[i].Kind == kind {
		return m.Content[i]
	}
	return nil
}

func (m mapping) child(key string) mapping { return mapping{m.value(key, yaml.MappingNode)} }

func (m mapping) text(key string) string {
	if value := m.value(key, yaml.ScalarNode); value != nil {
		return value.Value
	}
	return ""
}

func (m mapping) data(key string) []byte {
	data, _ := base64.StdEncoding.DecodeString(m.text(key)) // what is invalid matches nothing
	return data
}

func (m mapping) list(key string) (items []mapping) {
	if list := m.value(key, yaml.SequenceNode); list != nil {
		for _, item := range list.Content {
			items = append(items, mapping{item})
		}
	}
	return items
}

// entry returns the item of a list that has a name.
func (m mapping) entry(list, name string) mapping {
	for _, item := range m.list(list) {
		if item.text("name") == name {
			return item
		}
	}
	return mapping{}
}

// set removes the key if value is nil.
func (m mapping) set(key string, value *yaml.Node) {
	switch i := m.index(key); {
	case i >= 0 && value == nil:
		m.Content = slices.Delete(m.Content, i-1, i+1)
	case i >= 0:
		m.Content[i] = value
	case value != nil:
		m.Content = append(m.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
	}
}

// setText removes the key if text is empty.
func (m mapping) setText(key, text string) {
	if text == "" {
		m.set(key, nil)
		return
	}
	value := cmp.Or(m.value(key, yaml.ScalarNode), new(yaml.Node)) // the old node has the comments
	value.SetString(text)
	m.set(key, value)
}

func (m mapping) setData(key string, data []byte) {
	m.setText(key, base64.StdEncoding.EncodeToString(data))
}

// setExtension removes the extension if value is nil.
func (m mapping) setExtension(name string, value any) {
	list := cmp.Or(m.value("extensions", yaml.SequenceNode), &yaml.Node{Kind: yaml.SequenceNode})
	list.Content = slices.DeleteFunc(list.Content, func(item *yaml.Node) bool { return mapping{item}.text("name") == name })
	if value != nil {
		item := new(yaml.Node)
		_ = item.Encode(map[string]any{"name": name, "extension": value}) // it has only strings
		list.Content = append(list.Content, item)
	}
	if len(list.Content) > 0 || m.index("extensions") >= 0 {
		m.set("extensions", list)
	}
}
