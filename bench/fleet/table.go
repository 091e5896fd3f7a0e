package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// table is a Markdown table that is filled column by column. A cell shows the median of its rounds, or the worst one for a fault.
type table struct {
	titles, rows []string
	columns      []map[string][]figure // by row
}

// figure is the result of one round.
type figure struct {
	text  string
	value float64
	fault bool // a median would hide it
}

// byteCount is a number of bytes.
type byteCount float64

func (s byteCount) String() string { return measure.Bytes(float64(s)) }

func (t *table) addColumn(title string) {
	t.titles = append(t.titles, title)
	t.columns = append(t.columns, map[string][]figure{})
}

// add adds a round to a cell of the last column.
func (t *table) add(row string, f figure) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	column := t.columns[len(t.columns)-1]
	column[row] = append(column[row], f)
}

func summary(rounds []figure) string {
	if len(rounds) == 0 {
		return ""
	}
	slices.SortFunc(rounds, func(a, b figure) int { return cmp.Compare(a.value, b.value) })
	if worst := rounds[len(rounds)-1]; worst.fault {
		return worst.text
	}
	return rounds[len(rounds)/2].text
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
			cells = append(cells, summary(column[row]))
		}
		measure.Line(&b, cells...)
	}
	return b.String() + "\n"
}
