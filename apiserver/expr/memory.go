package expr

import (
	"strconv"
	"strings"

	"github.com/google/cel-go/common/operators"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"

	"github.com/keelson-dev/keelson/internal/host/footprint"
)

const (
	itemBytes  = 16 // of any value
	matchBytes = 64 // of a match of findAll
)

// demand estimates the bytes that a call visits or builds. It may stop counting above maxCallBytes. The arguments may have any type.
type demand func(args []ref.Val) float64

// demands has the functions whose work can far exceed what CEL charges for them.
func demands() map[string]demand {
	first := func(args []ref.Val) float64 { return deepBytes(args[0]) }
	search := func(function string) demand {
		return func(args []ref.Val) float64 {
			pattern := textOf(args[1])
			compiling := parsed("a regular expression function", float64(footprint.Pattern(pattern)))
			return compiling + searchDemand(function, pattern)(textOf(args[0]))
		}
	}
	version := func(args []ref.Val) float64 { return parsed("a semver function", 128*float64(len(textOf(args[0])))) }
	return map[string]demand{
		operators.Equals: equalBytes, operators.NotEquals: equalBytes, operators.In: containsBytes,
		"distinct": pairsBytes, "sets.contains": pairsBytes, "sets.equivalent": pairsBytes, "sets.intersects": pairsBytes,
		"isSorted": first, "sum": first, "min": first, "max": first, "indexOf": first, "lastIndexOf": first,
		"sort": first, "flatten": first, "unwrapOpt": first, "optional.unwrap": first,
		"matches": search("matches"), "find": search("find"), "findAll": search("findAll"),
		"semver": version, "isSemver": version,
		operators.Add: concatenatedBytes, "cel.@mapInsert": insertedBytes,
		"replace": replacedBytes, "format": formattedBytes, "join": joinedBytes,
		"@sortByAssociatedKeys": func(args []ref.Val) float64 { return deepBytes(args[1]) },
	}
}

// parsed checks the peak memory of a parser, of which only a part counts as work: ordinary policies parse thousands of short strings.
func parsed(what string, peak float64) float64 {
	checkDemand(what, peak)
	return peak / 8
}

// deepBytes is the size of a value, in which a part that is referred to several times counts each time.
func deepBytes(v ref.Val) float64 {
	bytes := float64(itemBytes)
	if object, ok := inputObject(v); ok {
		return jsonBytes(object)
	}
	switch v := v.(type) {
	case types.String:
		bytes += float64(len(v))
	case types.Bytes:
		bytes += float64(len(v))
	case *types.Optional:
		if v.HasValue() {
			bytes += deepBytes(v.GetValue())
		}
	case *made:
		for _, field := range v.fields {
			if bytes += deepBytes(field); bytes > maxCallBytes {
				break
			}
		}
	case traits.Lister:
		for it := v.Iterator(); bytes <= maxCallBytes && it.HasNext() == types.True; {
			bytes += deepBytes(it.Next())
		}
	case traits.Mapper:
		for it := v.Iterator(); bytes <= maxCallBytes && it.HasNext() == types.True; {
			key := it.Next()
			bytes += deepBytes(key) + deepBytes(v.Get(key))
		}
	}
	return bytes
}

// inputObject returns the JSON of an object that is part of a variable. An expression cannot build one.
func inputObject(v ref.Val) (map[string]any, bool) {
	if _, ok := v.(traits.Mapper); !ok {
		return nil, false
	}
	object, ok := v.Value().(map[string]any)
	return object, ok
}

// jsonBytes is deepBytes without the cost of converting each value.
func jsonBytes(v any) float64 {
	bytes := float64(itemBytes)
	switch v := v.(type) {
	case string:
		bytes += float64(len(v))
	case []any:
		for _, item := range v {
			bytes += jsonBytes(item)
		}
	case map[string]any:
		for key, field := range v {
			bytes += float64(len(key)) + jsonBytes(field)
		}
	}
	return bytes
}

// comparedBytes is the work of comparing a value with another one. An object of the input counts as one item, as in kube-apiserver:
// rules compare such objects in loops, and most of those comparisons stop at the first field.
func comparedBytes(v ref.Val) float64 {
	const stringSpeedup = 16
	if _, ok := inputObject(v); ok {
		return itemBytes
	}
	if text, ok := v.(types.String); ok {
		return itemBytes + float64(len(text))/stringSpeedup
	}
	return deepBytes(v)
}

func equalBytes(args []ref.Val) float64 {
	if _, isList := args[0].(traits.Lister); isList && items(args[0]) != items(args[1]) {
		return 0
	}
	return comparedBytes(args[0])
}

func containsBytes(args []ref.Val) float64 { return max(items(args[1]), 1) * comparedBytes(args[0]) }

// pairsBytes is the work of comparing each item of the first argument with each item of the last.
func pairsBytes(args []ref.Val) (bytes float64) {
	list, ok := args[0].(traits.Lister)
	if !ok {
		return 0
	}
	others := max(items(args[len(args)-1]), 1)
	for it := list.Iterator(); bytes <= maxCallBytes && it.HasNext() == types.True; {
		bytes += others * comparedBytes(it.Next())
	}
	return bytes
}

// concatenatedBytes ignores strings, which CEL charges by their length.
func concatenatedBytes(args []ref.Val) float64 {
	if _, ok := args[0].(traits.Lister); !ok {
		return 0
	}
	return deepBytes(args[0]) + deepBytes(args[1])
}

// insertedBytes counts what transformMap and transformMapEntry add to their result: a key and a value, or a map.
func insertedBytes(args []ref.Val) (bytes float64) {
	for _, added := range args[1:] {
		bytes += deepBytes(added)
	}
	return bytes
}

func joinedBytes(args []ref.Val) float64 {
	return deepBytes(args[0]) + items(args[0])*float64(len(textOf(args[len(args)-1])))
}

func formattedBytes(args []ref.Val) float64 {
	return deepBytes(args[1]) + precisionBytes(textOf(args[0]))
}

// precisionBytes counts the digits that the clauses of a format ask for, as in %.9f.
func precisionBytes(format string) (bytes float64) {
	const perDigit = 8
	_, clauses, _ := strings.Cut(format, "%.")
	for clause := range strings.SplitSeq(clauses, "%.") {
		digits := strings.TrimSuffix(clause, strings.TrimLeft(clause, "0123456789"))
		precision, _ := strconv.Atoi(digits) // the function reports a clause without digits
		bytes += perDigit * float64(precision)
	}
	return bytes
}

func replacedBytes(args []ref.Val) float64 {
	times := float64(strings.Count(textOf(args[0]), textOf(args[1])))
	if len(args) > 3 && numberOf(args[3]) >= 0 {
		times = min(times, numberOf(args[3]))
	}
	return times * float64(len(textOf(args[2])))
}

// textOf is empty for any value but a string.
func textOf(v ref.Val) string {
	text, _ := v.(types.String)
	return string(text)
}

// numberOf is 0 for any value but an int.
func numberOf(v ref.Val) float64 {
	n, _ := v.(types.Int)
	return float64(n)
}

// items is 0 for any value but a list.
func items(v ref.Val) float64 {
	if list, ok := v.(traits.Lister); ok {
		return numberOf(list.Size())
	}
	return 0
}
