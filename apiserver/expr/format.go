package expr

import (
	"fmt"
	"net/url"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
)

// formatRule is a named form of texts: it answers what is wrong with one.
type formatRule struct {
	name    string
	check   func(string) []string
	pattern int // characters of the expression that the check is taken to cost as much as
}

// What rules about formats are estimated by. Source: k8s.io/apiserver, pkg/cel, limits.go.
const (
	longestFormat     = 128
	longestFormatName = 64
)

// formatRules are those that format.named knows. Source: k8s.io/apiserver, pkg/cel/library, format.
func formatRules() []formatRule {
	prefixed := func(f func(string, bool) []string) func(string) []string {
		return func(s string) []string { return f(s, true) }
	}
	openAPI := func(format, problem string) func(string) []string {
		return func(s string) []string {
			if strfmt.Default.Validates(format, s) {
				return nil
			}
			return []string{problem}
		}
	}
	return []formatRule{
		{"dns1123Label", validation.IsDNS1123Label, 30},
		{"dns1123Subdomain", validation.IsDNS1123Subdomain, 60},
		{"dns1035Label", validation.IsDNS1035Label, 30},
		{"qualifiedName", validation.IsQualifiedName, 60},
		{"dns1123LabelPrefix", prefixed(apivalidation.NameIsDNSLabel), 30},
		{"dns1123SubdomainPrefix", prefixed(apivalidation.NameIsDNSSubdomain), 60},
		{"dns1035LabelPrefix", prefixed(apivalidation.NameIsDNS1035Label), 30},
		{"labelValue", validation.IsValidLabelValue, 40},
		{"uri", func(s string) []string {
			if _, err := url.ParseRequestURI(s); err != nil {
				return []string{err.Error()}
			}
			return nil
		}, 1103},
		{"uuid", openAPI("uuid", "does not match the UUID format"), len(strfmt.UUIDPattern)},
		{"byte", openAPI("byte", "invalid base64"), 84},
		{"date", openAPI("date", "invalid date"), len(strfmt.DateTimePattern)},
		{"datetime", openAPI("datetime", "invalid datetime"), len(strfmt.DateTimePattern)},
	}
}

// formats are format.named, format.dns1123Label() and the like, and validate.
func formats() cel.EnvOption {
	t := cel.ObjectType("kubernetes.NamedFormat")
	value := func(r formatRule) ref.Val {
		return opaque[formatRule]{r, t, func(a, b formatRule) bool { return a.name == b.name }}
	}
	rules := formatRules()
	lib := library{
		cel.Types(t),
		cel.Function("format.named", cel.Overload("format-named", []*cel.Type{cel.StringType}, cel.OptionalType(t), cel.UnaryBinding(onText(func(s string) ref.Val {
			for _, r := range rules {
				if r.name == s {
					return types.OptionalOf(value(r))
				}
			}
			return types.OptionalNone
		})))),
		cel.Function("validate", cel.MemberOverload("format-validate", []*cel.Type{t, cel.StringType}, cel.OptionalType(cel.ListType(cel.StringType)), cel.BinaryBinding(func(f, s ref.Val) ref.Val {
			r, ok := f.(opaque[formatRule])
			text, isText := s.(types.String)
			if !ok || !isText {
				return noOverload(s)
			}
			if wrong := r.v.check(string(text)); len(wrong) > 0 {
				return types.OptionalOf(types.NewStringList(types.DefaultTypeAdapter, wrong))
			}
			return types.OptionalNone
		}))),
	}
	for _, r := range rules {
		name := fmt.Sprintf("format.%s", r.name)
		lib = append(lib, cel.Function(name, cel.Overload("format-"+r.name, nil, t, cel.FunctionBinding(func(...ref.Val) ref.Val { return value(r) }))))
	}
	return cel.Lib(lib)
}
