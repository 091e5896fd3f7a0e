package builtin

import (
	"context"

	"k8s.io/apimachinery/pkg/api/operation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// eachOf validates the items of a list. If there are more than limit, it reports only that.
func eachOf[T any](list []T, limit int, at *field.Path, validate func(*T, *field.Path) field.ErrorList) (errs field.ErrorList) {
	if len(list) > limit {
		return field.ErrorList{field.TooMany(at, len(list), limit)}
	}
	for i := range list {
		errs = append(errs, validate(&list[i], at.Index(i))...)
	}
	return errs
}

// setOf is eachOf for items with unique keys.
func setOf[T any, K comparable](list []T, limit int, at *field.Path, validate func(*T, *field.Path) field.ErrorList, key func(*T) K, show shown) field.ErrorList {
	errs := eachOf(list, limit, at, validate)
	if len(list) > limit {
		return errs
	}
	return append(errs, duplicates(list, at, key, show)...)
}

// shown is the value that the error about a duplicate quotes. kube-apiserver's generated validation quotes the item, and its older rules
// quote the key.
type shown bool

const (
	showKey  shown = false
	showItem shown = true
)

func duplicates[T any, K comparable](list []T, at *field.Path, key func(*T) K, show shown) (errs field.ErrorList) {
	keys := make(seen[K], len(list))
	for i := range list {
		for _, e := range keys.add(key(&list[i]), at.Index(i)) {
			if show == showItem {
				e.BadValue = list[i]
			}
			errs = append(errs, e)
		}
	}
	return errs
}

func itself(s *string) string { return *s }

// formatRule is a string format of k8s.io/apimachinery/pkg/api/validate.
type formatRule[S ~string] func(ctx context.Context, op operation.Operation, at *field.Path, value, old *S) field.ErrorList

// format checks an optional string.
func format[S ~string](rule formatRule[S], value *S, at *field.Path) field.ErrorList {
	return rule(context.Background(), operation.Operation{}, at, value, nil)
}

// needFormat checks a required string.
func needFormat[S ~string](rule formatRule[S], value S, at *field.Path) field.ErrorList {
	if value == "" {
		return field.ErrorList{field.Required(at, "")}
	}
	return format(rule, &value, at)
}
