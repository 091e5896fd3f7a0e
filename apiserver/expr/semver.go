package expr

import (
	"errors"
	"strings"

	"github.com/blang/semver/v4"
	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
)

func semverType() *cel.Type { return cel.ObjectType("kubernetes.Semver") }

// Semver is a semantic version as a value of the language.
func Semver(s string) (ref.Val, error) {
	p, err := semver.Parse(s)
	if err != nil {
		return nil, err
	}
	return opaque[semver.Version]{p, semverType(), semver.Version.EQ}, nil
}

// semvers are semver, isSemver, and their comparison and parts.
func semvers() cel.EnvOption {
	type v = semver.Version
	t, compare := semverType(), v.Compare
	self, pair := []*cel.Type{t}, []*cel.Type{t, t}
	parse := func(s string, normalize bool) (ref.Val, error) {
		if normalize {
			return normalizedSemver(s)
		}
		return Semver(s)
	}
	with := func(f func(string, bool) ref.Val) func(a, b ref.Val) ref.Val {
		return func(a, b ref.Val) ref.Val {
			s, ok := a.(types.String)
			n, isBool := b.(types.Bool)
			if !ok || !isBool {
				return noOverload(a)
			}
			return f(string(s), bool(n))
		}
	}
	to := func(s string, normalize bool) ref.Val {
		p, err := parse(s, normalize)
		if err != nil {
			return types.WrapErr(err)
		}
		return p
	}
	is := func(s string, normalize bool) ref.Val {
		_, err := parse(s, normalize)
		return types.Bool(err == nil)
	}
	part := func(name string, get func(v) uint64) cel.EnvOption {
		return cel.Function(name, cel.MemberOverload("semver_"+name, self, cel.IntType, cel.UnaryBinding(on(func(p v) ref.Val { return types.Int(get(p)) }))))
	}
	text, textAndBool := []*cel.Type{cel.StringType}, []*cel.Type{cel.StringType, cel.BoolType}
	return cel.Lib(library{
		cel.Types(t),
		cel.Function("semver", cel.Overload("string_to_semver", text, t, cel.UnaryBinding(onText(func(s string) ref.Val { return to(s, false) }))),
			cel.Overload("string_bool_to_semver", textAndBool, t, cel.BinaryBinding(with(to)))),
		cel.Function("isSemver", cel.Overload("is_semver_string", text, cel.BoolType, cel.UnaryBinding(onText(func(s string) ref.Val { return is(s, false) }))),
			cel.Overload("is_semver_string_bool", textAndBool, cel.BoolType, cel.BinaryBinding(with(is)))),
		cel.Function("isGreaterThan", cel.MemberOverload("semver_is_greater_than", pair, cel.BoolType, cel.BinaryBinding(onBoth(func(a, b v) ref.Val { return types.Bool(compare(a, b) > 0) })))),
		cel.Function("isLessThan", cel.MemberOverload("semver_is_less_than", pair, cel.BoolType, cel.BinaryBinding(onBoth(func(a, b v) ref.Val { return types.Bool(compare(a, b) < 0) })))),
		cel.Function("compareTo", cel.MemberOverload("semver_compare_to", pair, cel.IntType, cel.BinaryBinding(onBoth(func(a, b v) ref.Val { return types.Int(compare(a, b)) })))),
		part("major", func(p v) uint64 { return p.Major }), part("minor", func(p v) uint64 { return p.Minor }), part("patch", func(p v) uint64 { return p.Patch }),
	})
}

// normalizedSemver is Semver for a version that may have a leading v and leading zeros, and may lack its minor and patch numbers.
func normalizedSemver(s string) (ref.Val, error) {
	parts := strings.SplitN(strings.TrimPrefix(s, "v"), ".", 3)
	for i, p := range parts {
		if len(p) < 2 {
			continue
		}
		if parts[i] = strings.TrimLeft(p, "0"); strings.IndexAny(parts[i], "0123456789") != 0 {
			parts[i] = "0" + parts[i]
		}
	}
	if len(parts) < 3 && strings.ContainsAny(parts[len(parts)-1], "+-") {
		return nil, errors.New("short version cannot contain PreRelease/Build meta data")
	}
	return Semver(strings.Join(append(parts, "0", "0")[:3], "."))
}
