package builtin

import (
	"errors"
	"sync"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/internal/kubernetes/device"
)

// selectorCheck validates device selectors and compiles their expressions.
type selectorCheck func(list []resourcev1.DeviceSelector, at *field.Path) field.ErrorList

// newSelectorCheck returns a selectorCheck that creates its compiler for the first expression.
func newSelectorCheck() selectorCheck {
	compiler := sync.OnceValues(device.NewStrictCompiler)
	return func(list []resourcev1.DeviceSelector, at *field.Path) field.ErrorList {
		return eachOf(list, resourcev1.DeviceSelectorsMaxSize, at, func(s *resourcev1.DeviceSelector, at *field.Path) field.ErrorList {
			if s.CEL == nil {
				return field.ErrorList{field.Required(at.Child("cel"), "")}
			}
			at = at.Child("cel", "expression")
			if len(s.CEL.Expression) > resourcev1.CELSelectorExpressionMaxLength {
				return field.ErrorList{field.TooLong(at, "", resourcev1.CELSelectorExpressionMaxLength)}
			}
			c, err := compiler()
			if err != nil {
				return field.ErrorList{field.InternalError(at, err)}
			}
			selector, err := c.Compile(s.CEL.Expression)
			if errors.Is(err, expr.ErrProgram) {
				return field.ErrorList{field.InternalError(at, err)}
			}
			if err != nil {
				return field.ErrorList{field.Invalid(at, s.CEL.Expression, err.Error())}
			}
			if selector.MaxCost() > resourcev1.CELSelectorExpressionMaxCost {
				return field.ErrorList{field.Forbidden(at, "too complex, exceeds cost limit")}
			}
			return nil
		})
	}
}
