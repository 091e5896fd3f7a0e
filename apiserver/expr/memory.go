package expr

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common"
	"github.com/google/cel-go/common/functions"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"github.com/google/cel-go/interpreter"

	"github.com/keelson-dev/keelson/apiserver/internal/footprint"
)

// CEL charges for a call after it has returned, and often by its arguments alone. So a function whose work can far exceed its arguments is
// checked before the call, and a large result is charged by its size.
const (
	maxCallBytes = 16 << 20
	bytesPerCost = 32   // of a result, so that PerCallLimit bounds the results of an evaluation
	freeBytes    = 1024 // of a result, so that ordinary calls cost what they do in kube-apiserver
	itemBytes    = 16   // of an item of a list
	matchBytes   = 64   // of a match of findAll
)

// demand estimates the bytes that a call needs. It may stop counting above maxCallBytes. The arguments may have any type.
type demand func(args []ref.Val) float64

func demands() map[string]demand {
	size := func(v ref.Val) float64 { return float64(length(v)) }
	pattern := func(args []ref.Val) float64 { return float64(footprint.Pattern(textOf(args[1]))) }
	copied := func(args []ref.Val) float64 { return itemBytes * size(args[0]) }
	// These functions only take time. Their own cost exceeds PerCallLimit whenever this exceeds maxCallBytes.
	compared := func(args []ref.Val) float64 { return copied(args) * size(args[len(args)-1]) }
	version := func(args []ref.Val) float64 { return 128 * size(args[0]) }
	return map[string]demand{
		"matches": pattern, "find": pattern, "findAll": pattern,
		"reverse": copied, "sort": copied,
		"distinct": compared, "sets.contains": compared, "sets.equivalent": compared, "sets.intersects": compared,
		"semver": version, "isSemver": version,
		"replace": replacedBytes,
		"slice":   func(args []ref.Val) float64 { return itemBytes * (numberOf(args[2]) - numberOf(args[1])) },
		"flatten": func(args []ref.Val) float64 { return flattenedBytes(args[0], flattenDepth(args)) },
		"format":  func(args []ref.Val) float64 { return printedBytes(args[1]) + precisionBytes(textOf(args[0])) },
		"join": func(args []ref.Val) float64 {
			return printedBytes(args[0]) + size(args[0])*float64(len(textOf(args[len(args)-1])))
		},
	}
}

// memoryGuard is a library that checks the demand of a call before it runs.
type memoryGuard struct {
	demands  map[string]demand
	bindings map[string]*functions.Overload // by overload ID, or by function name if the overload is chosen at run time
}

func withMemoryGuard(env *cel.Env) (*cel.Env, error) {
	g := memoryGuard{demands: demands(), bindings: map[string]*functions.Overload{}}
	declared := env.Functions()
	for name := range g.demands {
		bindings, err := declared[name].Bindings()
		if err != nil {
			return nil, err
		}
		for _, b := range bindings {
			g.bindings[b.Operator] = b
		}
	}
	return env.Extend(cel.Lib(g))
}

// CompileOptions declares nothing.
func (memoryGuard) CompileOptions() []cel.EnvOption { return nil }

// ProgramOptions wrap the calls, and replace the cost of flatten, which takes precedence over estimator.CallCost.
func (g memoryGuard) ProgramOptions() []cel.ProgramOption {
	return []cel.ProgramOption{
		cel.CustomDecoratorV2(g.decorate),
		cel.CostTrackerOptions(
			interpreter.OverloadCostTracker("list_flatten", flattenCost), interpreter.OverloadCostTracker("list_flatten_int", flattenCost)),
	}
}

func (g memoryGuard) decorate(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := step.(interpreter.InterpretableCall)
	if !ok || g.demands[call.Function()] == nil {
		return step, nil
	}
	name := call.Function()
	needs, binding := g.demands[name], g.bindings[call.OverloadID()]
	if binding == nil {
		binding = g.bindings[name]
	}
	return interpreter.NewCall(call.ID(), name, call.OverloadID(), call.Args(), func(args ...ref.Val) ref.Val {
		if binding.OperandTrait != 0 && !args[0].Type().HasTrait(binding.OperandTrait) {
			return types.NewErr("no such overload: %s", name)
		}
		checkDemand(name, needs(args))
		switch {
		case len(args) == 1 && binding.Unary != nil:
			return binding.Unary(args[0])
		case len(args) == 2 && binding.Binary != nil:
			return binding.Binary(args[0], args[1])
		}
		return binding.Function(args...)
	}), nil
}

// checkDemand cancels the evaluation as its cost limit does, with a panic that cel-go recovers. An error value could be ignored by ||.
func checkDemand(function string, bytes float64) {
	if bytes > maxCallBytes {
		message := fmt.Sprintf("operation cancelled: actual cost limit exceeded: the arguments of %s are too large", function)
		panic(interpreter.EvalCancelledError{Cause: interpreter.CostLimitExceeded, Message: message})
	}
}

// resultCost is the least that a call costs whose result takes some bytes.
func resultCost(bytes uint64) uint64 { return (max(bytes, freeBytes) - freeBytes) / bytesPerCost }

func flattenCost(args []ref.Val, result ref.Val) *uint64 {
	upstream := uint64(max(flattenDepth(args), 0)*float64(length(args[0]))) + 1 + common.ListCreateBaseCost
	return new(max(upstream, resultCost(itemBytes*length(result))))
}

func flattenDepth(args []ref.Val) float64 {
	if len(args) == 1 {
		return 1
	}
	return numberOf(args[1])
}

func flattenedBytes(v ref.Val, depth float64) float64 {
	list, ok := v.(traits.Lister)
	if !ok {
		return 0
	}
	bytes := itemBytes * float64(length(list))
	for it := list.Iterator(); depth > 0 && bytes <= maxCallBytes && it.HasNext() == types.True; {
		bytes += flattenedBytes(it.Next(), depth-1)
	}
	return bytes
}

// printedBytes counts a value that a list or a map refers to several times as often as it would be printed.
func printedBytes(v ref.Val) float64 {
	bytes := float64(itemBytes)
	switch v := v.(type) {
	case types.String:
		bytes += float64(len(v))
	case types.Bytes:
		bytes += float64(len(v))
	case traits.Lister:
		for it := v.Iterator(); bytes <= maxCallBytes && it.HasNext() == types.True; {
			bytes += printedBytes(it.Next())
		}
	case traits.Mapper:
		for it := v.Iterator(); bytes <= maxCallBytes && it.HasNext() == types.True; {
			key := it.Next()
			bytes += printedBytes(key) + printedBytes(v.Get(key))
		}
	}
	return bytes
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
