package expr

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/functions"
	"github.com/google/cel-go/common/operators"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/common/types/traits"
	"github.com/google/cel-go/interpreter"
	"github.com/google/cel-go/parser"
)

const (
	maxCallBytes = 16 << 20
	bytesPerCost = 32
	freeBytes    = 64 << 10 // of an evaluation, so that ordinary ones cost what they do in kube-apiserver

	meterName = "@meter" // a variable that no expression can name
)

// meter counts the bytes that one evaluation visits or builds, which CEL's cost does not bound: CEL charges for a call after it has
// returned, and for a list by its length at most, although a few steps can nest shared lists to an exponential size.
//
// Every list, map and object that an expression builds counts with its deep size, so no value can grow beyond the limit. The calls in
// demands count before they run. An evaluation costs what CEL charges or what its bytes cost, whichever is more.
type meter struct{ bytes float64 }

func bytesCost(bytes float64) int64 { return int64(max(bytes-freeBytes, 0) / bytesPerCost) }

// charge adds to the meter of the evaluation.
func charge(frame *interpreter.ExecutionFrame, function string, bytes float64) {
	if bytes <= itemBytes { // CEL charges as much for any step
		return
	}
	found, _ := frame.ResolveName(meterName)
	used := found.(*meter)
	used.bytes += min(bytes, maxCallBytes)
	checkDemand(function, bytes)
	if bytesCost(used.bytes) > PerCallLimit {
		cancel("the values that the expression builds and compares are too large")
	}
}

func checkDemand(function string, bytes float64) {
	if bytes > maxCallBytes {
		cancel(fmt.Sprintf("the arguments of %s are too large", function))
	}
}

// cancel stops the evaluation as its cost limit does, with a panic that cel-go recovers. An error value could be ignored by ||.
func cancel(reason string) {
	message := "operation cancelled: actual cost limit exceeded: " + reason
	panic(interpreter.EvalCancelledError{Cause: interpreter.CostLimitExceeded, Message: message})
}

// metering is a library that makes the steps of a program charge its meter.
type metering struct {
	demands  map[string]demand
	bindings map[string]*functions.Overload // by overload ID, or by function name if the overload is chosen at run time
}

func withMeter(env *cel.Env) (*cel.Env, error) {
	m := metering{demands: demands(), bindings: map[string]*functions.Overload{}}
	declared := env.Functions()
	for name := range m.demands {
		bindings, err := declared[name].Bindings()
		if err != nil {
			return nil, err
		}
		for _, b := range bindings {
			m.bindings[b.Operator] = b
		}
	}
	// The interpreter implements these two itself.
	m.bindings[operators.Equals] = &functions.Overload{Binary: types.Equal}
	m.bindings[operators.NotEquals] = &functions.Overload{Binary: notEqual}
	return env.Extend(cel.Lib(m))
}

func notEqual(a, b ref.Val) ref.Val { return types.Bool(types.Equal(a, b) != types.True) }

// CompileOptions declares nothing.
func (metering) CompileOptions() []cel.EnvOption { return nil }

// ProgramOptions wrap the steps.
func (m metering) ProgramOptions() []cel.ProgramOption {
	return []cel.ProgramOption{cel.CustomDecoratorV2(m.decorate)}
}

func (m metering) decorate(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	switch step := step.(type) {
	case interpreter.InterpretableConstructor:
		if slices.ContainsFunc(step.InitVals(), isComputed) { // The optimizer must still recognize a constant.
			return meteredLiteral{InterpretableConstructor: step}, nil
		}
	case interpreter.InterpretableCall:
		if needs := m.demands[step.Function()]; needs != nil && !appendsToResult(step) {
			binding := cmp.Or(m.bindings[step.OverloadID()], m.bindings[step.Function()])
			return &meteredCall{InterpretableCall: withMeteredText(step), needs: needs, binding: binding}, nil
		}
	}
	return step, nil
}

func isComputed(step interpreter.InterpretableV2) bool {
	_, constant := step.(interpreter.InterpretableConst)
	return !constant
}

// appendsToResult reports whether a call is the step of a macro such as map. It appends a literal, which is metered already.
func appendsToResult(call interpreter.InterpretableCall) bool {
	if call.Function() != operators.Add {
		return false
	}
	left, ok := call.Args()[0].(interpreter.InterpretableAttribute)
	if !ok {
		return false
	}
	variable, ok := left.Attr().(interpreter.NamespacedAttribute)
	return ok && slices.Contains(variable.CandidateVariableNames(), parser.HiddenAccumulatorName)
}

// meteredLiteral builds a list, a map or an object.
type meteredLiteral struct {
	interpreter.InterpretableConstructor
}

// Exec implements interpreter.InterpretableV2.
func (l meteredLiteral) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	v := l.InterpretableConstructor.Exec(frame)
	charge(frame, "a literal", deepBytes(v))
	return v
}

// Eval implements interpreter.Interpretable.
func (l meteredLiteral) Eval(vars interpreter.Activation) ref.Val {
	return l.Exec(interpreter.AsFrame(vars))
}

// meteredCall charges for a call between evaluating its arguments and running it.
type meteredCall struct {
	interpreter.InterpretableCall

	needs   demand
	binding *functions.Overload
}

// Exec implements interpreter.InterpretableV2. It evaluates the same arguments as cel-go's calls, so that it has the same cost.
func (c *meteredCall) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	steps := c.Args()
	binary := len(steps) == 2 && c.binding.Binary != nil
	args := make([]ref.Val, len(steps))
	for i, step := range steps {
		args[i] = step.Exec(frame)
		if !binary && i < len(steps)-1 && types.IsUnknownOrError(args[i]) {
			return args[i]
		}
	}
	charge(frame, c.Function(), c.needs(args)) // also if an argument is an error, since CallCost still visits the others
	if i := slices.IndexFunc(args, types.IsUnknownOrError); i >= 0 {
		return args[i]
	}
	if list, ok := args[0].(traits.MutableLister); ok { // the empty list of a cel.bind, which + could make an item of itself
		args[0] = list.ToImmutableList()
	}
	var result ref.Val
	switch {
	case c.binding.OperandTrait != 0 && !args[0].Type().HasTrait(c.binding.OperandTrait):
		result = types.NewErr("no such overload: %s", c.Function())
	case binary:
		result = c.binding.Binary(args[0], args[1])
	case len(args) == 1 && c.binding.Unary != nil:
		result = c.binding.Unary(args[0])
	default:
		result = c.binding.Function(args...)
	}
	return types.LabelErrNode(c.ID(), result)
}

// Eval implements interpreter.Interpretable.
func (c *meteredCall) Eval(vars interpreter.Activation) ref.Val {
	return c.Exec(interpreter.AsFrame(vars))
}
