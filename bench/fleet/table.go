package main

import (
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// table is a Markdown table that is filled column by column.
type table struct {
	titles, rows []string
	columns      []map[string]string // by row
}

func (t *table) addColumn(title string) {
	t.titles = append(t.titles, title)
	t.columns = append(t.columns, map[string]string{})
}

// set fills a cell of the last column. The first column determines the rows.
func (t *table) set(row, value string) {
	if len(t.columns) == 1 {
		t.rows = append(t.rows, row)
	}
	t.columns[len(t.columns)-1][row] = value
}

func (t *table) String() string {
	if len(t.rows) == 0 {
		return ""
	}
	var b strings.Builder
	measure.Header(&b, append([]string{"control plane"}, t.titles...)...)
	for _, row := range t.rows {
		cells := []string{row}
		for _, column := range t.columns {
			cells = append(cells, column[row])
		}
		measure.Line(&b, cells...)
	}
	return b.String() + "\n"
}
