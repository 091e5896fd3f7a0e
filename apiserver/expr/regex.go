package expr

import (
	"regexp"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	"github.com/google/cel-go/interpreter"
)

// regexes are find and findAll. The syntax is RE2's, and searchDemand bounds the time.
type regexes struct {
	strict bool // an invalid literal pattern fails with the program, not when it is reached
}

// search is a function whose arguments are a text, the source of re, and possibly a limit.
type search func(re *regexp.Regexp, args []ref.Val) ref.Val

// CompileOptions declares the functions.
func (regexes) CompileOptions() []cel.EnvOption {
	two, list := []*cel.Type{cel.StringType, cel.StringType}, cel.ListType(cel.StringType)
	return []cel.EnvOption{
		cel.Function("find", cel.MemberOverload("string_find_string", two, cel.StringType, search(find).binding())),
		cel.Function("findAll", cel.MemberOverload("string_find_all_string", two, list, search(findAll).binding()),
			cel.MemberOverload("string_find_all_string_int", []*cel.Type{cel.StringType, cel.StringType, cel.IntType}, list, search(findAll).binding())),
	}
}

// ProgramOptions compile a literal pattern with the program.
func (r regexes) ProgramOptions() []cel.ProgramOption {
	return []cel.ProgramOption{cel.OptimizeRegex(r.precompiled("find", find), r.precompiled("findAll", findAll))}
}

func (s search) binding() cel.OverloadOpt {
	return cel.FunctionBinding(func(args ...ref.Val) ref.Val {
		return onText(func(pattern string) ref.Val {
			re, err := regexp.Compile(pattern)
			if err != nil {
				return types.NewErr("Illegal regex: %v", err)
			}
			return s(re, args)
		})(args[1])
	})
}

func (r regexes) precompiled(function string, s search) *interpreter.RegexOptimization {
	return &interpreter.RegexOptimization{Function: function, RegexIndex: 1,
		Factory: func(call interpreter.InterpretableCall, pattern string) (interpreter.InterpretableCall, error) {
			re, err := regexp.Compile(pattern)
			switch {
			case err != nil && r.strict:
				return nil, err
			case err != nil:
				return call, nil //nolint:nilerr // the call reports it
			}
			return interpreter.NewCall(call.ID(), function, call.OverloadID(), call.Args(), func(args ...ref.Val) ref.Val { return s(re, args) }), nil
		}}
}

func find(re *regexp.Regexp, args []ref.Val) ref.Val {
	return onText(func(text string) ref.Val { return types.String(re.FindString(text)) })(args[0])
}

func findAll(re *regexp.Regexp, args []ref.Val) ref.Val {
	limit, ok := types.IntNegOne, true
	if len(args) > 2 {
		limit, ok = args[2].(types.Int)
	}
	if !ok {
		return noOverload(args[2])
	}
	if tooMany := types.Int(maxCallBytes/matchBytes + 1); limit < 0 || limit > tooMany {
		limit = tooMany
	}
	return onText(func(text string) ref.Val {
		found := re.FindAllString(text, int(limit))
		checkDemand("findAll", float64(matchBytes*len(found)))
		return types.NewStringList(types.DefaultTypeAdapter, found)
	})(args[0])
}
