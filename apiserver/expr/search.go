package expr

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/google/cel-go/common"
	"github.com/google/cel-go/common/overloads"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/interpreter"

	"github.com/keelson-dev/keelson/internal/host/footprint"
)

const (
	bytesPerStep = 4 // of a search; see footprint.Matcher

	// maxSearch is the product of a text's and a pattern's lengths for which CEL charges PerCallLimit.
	maxSearch = PerCallLimit / (common.StringTraversalCostFactor * common.RegexStringLengthCostFactor)
)

// searchDemand returns the demand of a regular expression function for a text.
//
// CEL charges for the product of the lengths of the text and the pattern. That is too late for a search that exceeds the limit by itself,
// and too little if counted repetitions make the pattern larger than it is long. Only the steps beyond the product count here, so that
// ordinary searches cost what they do in kube-apiserver.
func searchDemand(function, pattern string) func(text string) float64 {
	matcher, repeats := footprint.NewMatcher(pattern), strings.Contains(pattern, "{")
	length := int64(utf8.RuneCountInString(pattern))
	return func(text string) float64 {
		paid := length * int64(utf8.RuneCountInString(text)+1)
		switch {
		case paid > maxSearch:
			return maxCallBytes + 1
		case !repeats || matcher.MaxSteps(text) <= paid:
			return 0
		}
		steps := matcher.Steps(text, function == "findAll", paid+maxCallBytes/bytesPerStep)
		return float64(max(steps-paid, 0) * bytesPerStep)
	}
}

// withMeteredText makes the first argument of a search for a literal pattern charge for it. cel-go replaces such a call with one that has
// the pattern compiled, and keeps only its arguments. Other calls are returned as they are.
func withMeteredText(call interpreter.InterpretableCall) interpreter.InterpretableCall {
	function := call.Function()
	if function != overloads.Matches && function != "find" && function != "findAll" {
		return call
	}
	args := slices.Clone(call.Args())
	literal, isLiteral := args[1].(interpreter.InterpretableConst)
	if !isLiteral {
		return call
	}
	args[0] = meteredText{InterpretableV2: args[0], function: function, needs: searchDemand(function, textOf(literal.Value()))}
	return callWithArgs{InterpretableCall: call, args: args}
}

// callWithArgs replaces the arguments that a call reports, which are those that meteredCall and cel-go's optimizer evaluate.
type callWithArgs struct {
	interpreter.InterpretableCall

	args []interpreter.InterpretableV2
}

// Args implements interpreter.InterpretableCall.
func (c callWithArgs) Args() []interpreter.InterpretableV2 { return c.args }

// meteredText is the text of a search.
type meteredText struct {
	interpreter.InterpretableV2

	function string
	needs    func(text string) float64
}

// Exec implements interpreter.InterpretableV2.
func (t meteredText) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	v := t.InterpretableV2.Exec(frame)
	if text, isText := v.(types.String); isText {
		charge(frame, t.function, t.needs(string(text)))
	}
	return v
}

// Eval implements interpreter.Interpretable.
func (t meteredText) Eval(vars interpreter.Activation) ref.Val {
	return t.Exec(interpreter.AsFrame(vars))
}
