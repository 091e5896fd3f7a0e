package agents

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// addColumns gives the versions of the kind kinds[at] the built-in columns, unless their own columns replace them.
func addColumns(kinds []*kind.Kind, at int, builtIn []kind.Column) {
	for i, k := range kinds {
		overrides := k != nil && k.Is(kinds[at]) && k.Columns != nil
		if i != at && !overrides { // a version without columns inherits them
			continue
		}
		own := slices.DeleteFunc(slices.Clone(k.Columns), func(c kind.Column) bool { return c.Name == "Name" || c.Name == "Age" })
		if len(own) > 0 && !slices.ContainsFunc(own, func(c kind.Column) bool { return c.Additional }) {
			continue
		}
		var columns []kind.Column
		for _, c := range builtIn {
			if !slices.ContainsFunc(own, func(other kind.Column) bool { return strings.EqualFold(other.Name, c.Name) }) {
				columns = append(columns, columnInVersion(k, c))
			}
		}
		kinds[i] = k.With(kind.Strategy{Columns: append(slices.Concat(columns, own), ageColumn())})
	}
}

// columnInVersion adapts a column of the storage version to the version k.
func columnInVersion(k *kind.Kind, c kind.Column) kind.Column {
	cell := c.Cell
	c.Cell = func(obj kind.Instance, now time.Time) any {
		stored, err := k.ToStored(context.Background(), obj)
		if err != nil {
			return nil
		}
		return cell(stored, now)
	}
	return c
}
