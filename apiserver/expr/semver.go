package expr

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
)

// semver is a semantic version without its build metadata, which no function reads.
type semver struct {
	major, minor, patch uint64
	preRelease          string
}

func semverType() *cel.Type { return cel.ObjectType("kubernetes.Semver") }

// Semver is a semantic version as a value of the language.
func Semver(s string) (ref.Val, error) {
	p, err := parseSemver(s)
	if err != nil {
		return nil, err
	}
	return opaque[semver]{p, semverType(), func(a, b semver) bool { return a == b }}, nil
}

const (
	digits     = "0123456789"
	identifier = digits + "-abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// parseSemver follows the grammar of semver.org. The messages are those of kube-apiserver.
//
//nolint:staticcheck // which begin with capitals
func parseSemver(s string) (semver, error) {
	parts := strings.SplitN(s, ".", 3)
	if s == "" {
		return semver{}, errors.New("Version string empty")
	}
	if len(parts) < 3 {
		return semver{}, errors.New("No Major.Minor.Patch elements found")
	}
	rest, build, hasBuild := strings.Cut(parts[2], "+")
	rest, pre, hasPre := strings.Cut(rest, "-")
	major, majorErr := semverNumber("Major number", parts[0])
	minor, minorErr := semverNumber("Minor number", parts[1])
	patch, patchErr := semverNumber("Patch number", rest)
	err := cmp.Or(majorErr, minorErr, patchErr)
	for part := range strings.SplitSeq(pre, ".") {
		switch {
		case err != nil || !hasPre:
		case part == "":
			err = errors.New("Prerelease is empty")
		case strings.Trim(part, digits) == "":
			_, err = semverNumber("Numeric PreRelease version", part)
		case strings.Trim(part, identifier) != "":
			err = fmt.Errorf("Invalid character(s) found in prerelease %q", part)
		}
	}
	for part := range strings.SplitSeq(build, ".") {
		switch {
		case err != nil || !hasBuild:
		case part == "":
			err = errors.New("Build meta data is empty")
		case strings.Trim(part, identifier) != "":
			err = fmt.Errorf("Invalid character(s) found in build meta data %q", part)
		}
	}
	return semver{major, minor, patch, pre}, err
}

func semverNumber(name, text string) (uint64, error) {
	if strings.Trim(text, digits) != "" {
		return 0, fmt.Errorf("Invalid character(s) found in %s %q", strings.ToLower(name), text) //nolint:staticcheck // see parseSemver
	}
	if len(text) > 1 && text[0] == '0' {
		return 0, fmt.Errorf("%s must not contain leading zeroes %q", name, text)
	}
	return strconv.ParseUint(text, 10, 64)
}

func compareSemvers(a, b semver) int {
	return cmp.Or(cmp.Compare(a.major, b.major), cmp.Compare(a.minor, b.minor), cmp.Compare(a.patch, b.patch), preReleases(a.preRelease, b.preRelease))
}

// semvers are semver, isSemver, and their comparison and parts.
func semvers() cel.EnvOption {
	type v = semver
	t, compare := semverType(), compareSemvers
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
		part("major", func(p v) uint64 { return p.major }), part("minor", func(p v) uint64 { return p.minor }), part("patch", func(p v) uint64 { return p.patch }),
	})
}

// preReleases compares what is behind the dash of two versions: nothing is highest, and numbers are below words. Source: semver.org, 11.
func preReleases(a, b string) int {
	if a == "" || b == "" {
		return cmp.Compare(len(b), len(a))
	}
	return slices.CompareFunc(strings.Split(a, "."), strings.Split(b, "."), func(x, y string) int {
		n, xIsWord := strconv.ParseUint(x, 10, 64)
		m, yIsWord := strconv.ParseUint(y, 10, 64)
		switch {
		case xIsWord == nil && yIsWord == nil:
			return cmp.Compare(n, m)
		case xIsWord == nil:
			return -1
		case yIsWord == nil:
			return 1
		}
		return strings.Compare(x, y)
	})
}

// normalizedSemver is Semver for a version that may have a leading v and leading zeros, and may lack its minor and patch numbers.
func normalizedSemver(s string) (ref.Val, error) {
	parts := strings.SplitN(strings.TrimPrefix(s, "v"), ".", 3)
	for i, p := range parts {
		if len(p) < 2 {
			continue
		}
		if parts[i] = strings.TrimLeft(p, "0"); strings.IndexAny(parts[i], digits) != 0 {
			parts[i] = "0" + parts[i]
		}
	}
	if len(parts) < 3 && strings.ContainsAny(parts[len(parts)-1], "+-") {
		return nil, errors.New("short version cannot contain PreRelease/Build meta data")
	}
	return Semver(strings.Join(append(parts, "0", "0")[:3], "."))
}
