package yamlfile

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// onlyOverridesMergedKeys reports whether a document is valid, and repeats a key only after a merge (<<) that has it.
func onlyOverridesMergedKeys(text []byte) bool {
	var root yaml.Node
	return yaml.Unmarshal(text, &root) == nil && root.Decode(new(any)) == nil && !mergesOverKey(&root)
}

// mergesOverKey reports whether a merge has a key that precedes it. In YAML the earlier value counts, but for kubectl the merged one does.
func mergesOverKey(n *yaml.Node) bool {
	for i := 2; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if n.Content[i].ShortTag() != "!!merge" {
			continue
		}
		var merged map[string]any
		merge := yaml.Node{Kind: yaml.MappingNode, Content: n.Content[i : i+2]}
		if merge.Decode(&merged) != nil {
			return true
		}
		for earlier := 0; earlier < i; earlier += 2 {
			if _, replaced := merged[n.Content[earlier].Value]; replaced {
				return true
			}
		}
	}
	return slices.ContainsFunc(n.Content, mergesOverKey)
}
