package policy

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"google.golang.org/protobuf/types/known/structpb"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
)

// applyConfiguration converts the result of an ApplyConfiguration expression.
func applyConfiguration(v ref.Val) (map[string]any, error) {
	if err := checkTypeNames(v); err != nil {
		return nil, err
	}
	native, err := v.ConvertToNative(reflect.TypeFor[map[string]any]())
	if err != nil {
		return nil, fmt.Errorf("error applying patch: failed to convert patch object to typed object: %w", err)
	}
	configuration, ok := native.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("invalid return type: %T", native)
	}
	return configuration, nil
}

// jsonPatch converts the result of a JSONPatch expression. The operations are checked only when they are applied.
func jsonPatch(v ref.Val) (jsonpatch.Patch, error) {
	list, ok := v.(traits.Lister)
	if !ok {
		return nil, errors.New("type mismatch: JSONPatchType.expression should evaluate to array")
	}
	var patch jsonpatch.Patch
	for it := list.Iterator(); it.HasNext() == types.True; {
		item := it.Next()
		if item.Type().TypeName() != "JSONPatch" {
			return nil, fmt.Errorf("type mismatch: JSONPatchType.expression should evaluate to array of JSONPatch, got element of %s", item.Type().TypeName())
		}
		fields, _ := item.Value().(map[string]ref.Val)
		operation := jsonpatch.Operation{}
		for _, name := range []string{"op", "path", "from"} {
			if text, _ := fields[name].(types.String); text != "" || name != "from" {
				operation[name] = new(json.RawMessage(strconv.Quote(string(text))))
			}
		}
		if value := fields["value"]; value != nil {
			if err := checkTypeNames(value); err != nil {
				return nil, err
			}
			var data json.RawMessage
			native, err := value.ConvertToNative(reflect.TypeFor[*structpb.Value]())
			if err == nil {
				data, err = json.Marshal(native)
			}
			if err != nil {
				return nil, fmt.Errorf("JSONPath valueExpression evaluated to a type that could not marshal to JSON: %w", err)
			}
			operation["value"] = &data
		}
		patch = append(patch, operation)
	}
	return patch, nil
}

// checkTypeNames checks that the objects within an object are named after their paths, such as Object.spec.containers. Other values pass.
func checkTypeNames(v ref.Val) error {
	if _, ok := v.Value().(map[string]ref.Val); !ok {
		return nil
	}
	if err := errors.Join(misnamed(v, v.Type().TypeName())...); err != nil {
		return fmt.Errorf("type mismatch: %w", err)
	}
	return nil
}

func misnamed(v ref.Val, want string) (errs []error) {
	switch inner := v.Value().(type) {
	case map[string]ref.Val:
		if name := v.Type().TypeName(); name != want && v.Type() != types.OptionalType {
			errs = append(errs, fmt.Errorf("unexpected type name %q, expected %q, which matches field name path from root Object type", name, want))
		}
		for _, field := range slices.Sorted(maps.Keys(inner)) {
			errs = append(errs, misnamed(inner[field], want+"."+field)...)
		}
	case []ref.Val:
		for _, item := range inner {
			errs = append(errs, misnamed(item, want)...)
		}
	case map[ref.Val]ref.Val:
		for _, item := range inner {
			errs = append(errs, misnamed(item, want)...)
		}
	}
	return errs
}
