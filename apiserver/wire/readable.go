package wire

import (
	"context"
	"net/http"
	"slices"
	"strings"

	yamlconv "sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

const (
	// maxIndentation bounds the white space in a response, which grows with the number of values times their depth.
	maxIndentation = 8 << 20

	// yamlOutputFactor is how much more it costs to convert JSON to YAML than the reverse: the encoder buffers every node.
	yamlOutputFactor = 3
)

// indentable reports whether JSON may be pretty-printed.
func indentable(data []byte) bool {
	var sizes footprint.Types
	return len(data) < 2<<10 || sizes.JSON(data, nil).Indentation <= maxIndentation
}

// wantsYAML reports whether the response may be in YAML.
func wantsYAML(r *http.Request) bool {
	return slices.ContainsFunc(r.Header["Accept"], func(accept string) bool { return strings.Contains(strings.ToLower(accept), "yaml") })
}

// toYAML converts a response within the budget. If that would cost too much, ok is false: the JSON is YAML too.
func toYAML(ctx context.Context, data []byte) (converted []byte, ok bool, err error) {
	stream := footprint.YAML(data)
	cost := stream.Cost() + (yamlOutputFactor-1)*stream.NodeCost()
	if cost > footprint.MaxCost || !indentable(data) {
		return nil, false, nil
	}
	if busy := budget.From(ctx).While(ctx, cost, func() { converted, err = yamlconv.JSONToYAML(data) }); busy != nil {
		return nil, false, busy
	}
	return converted, err == nil, err
}
