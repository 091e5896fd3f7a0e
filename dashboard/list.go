package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
)

const (
	pageSize     = 50
	maxCellBytes = 300

	// namespaceColumn is the index of the column that the dashboard adds.
	namespaceColumn = -1
)

// list is one page of a table.
type list struct {
	Headings       []heading
	Rows           []listRow
	Total, Matches int
	Troubled       int
	First, Last    int    // positions among the matches, from 1
	Previous, Next string // URLs; empty at the ends
	HasWide        bool
	Columns        []string // that can be searched
}

type heading struct {
	Name, Description, Link string
	Order                   string // a value of aria-sort, if the table is sorted by it
}

type listRow struct {
	Key      string
	Health   health
	Cells    []listCell
	Problems []problem
}

type listCell struct {
	Text, Link string
	Tone       tone
	Long       bool
}

func (v *viewer) list(ctx context.Context, p *page) (*list, error) {
	t, err := v.objects(ctx, p.Resource, p.Namespace)
	if err != nil {
		return nil, err
	}
	rows, err := t.search(p.Param("q"))
	if err != nil {
		return nil, err
	}
	l := &list{Total: len(t.rows), Matches: len(rows)}
	for _, r := range t.rows {
		if r.troubled() {
			l.Troubled++
		}
	}
	order := p.Param("sort")
	if order == "" && p.Resource.Name() == "events" {
		order = "Last Seen"
	}
	if err := t.sort(rows, order); err != nil {
		return nil, err
	}
	var columns []int
	for i, c := range t.columns {
		if !strings.Contains(c.Name, " ") {
			l.Columns = append(l.Columns, strings.ToLower(c.Name))
		}
		if l.HasWide = l.HasWide || c.Priority > 0; c.Priority == 0 || p.Param("wide") != "" || c.Name == "Node" {
			columns = append(columns, i)
		}
	}
	if p.Resource.Namespaced && p.Namespace == "" {
		columns = slices.Insert(columns, min(1, len(columns)), namespaceColumn)
	}
	for _, i := range columns {
		l.Headings = append(l.Headings, t.heading(p, i, order))
	}
	number, _ := strconv.Atoi(p.Param("page")) // anything else means the first page
	number = max(1, min(number, (len(rows)+pageSize-1)/pageSize))
	l.First, l.Last = (number-1)*pageSize+1, min(number*pageSize, len(rows))
	if number > 1 {
		l.Previous = p.With("page", strconv.Itoa(number-1))
	}
	if l.Last < len(rows) {
		l.Next = p.With("page", strconv.Itoa(number+1))
	}
	for _, r := range rows[l.First-1 : l.Last] {
		out := listRow{Key: r.namespace + "/" + r.name, Health: r.health, Problems: v.describeOwn(p, r.problems)}
		for _, i := range columns {
			out.Cells = append(out.Cells, v.listCell(p, t, r, i))
		}
		if len(out.Cells) > 0 {
			out.Cells[0].Link = p.ObjectLink(p.Resource, r.namespace, r.name)
		}
		l.Rows = append(l.Rows, out)
	}
	return l, nil
}

func (t *table) heading(p *page, column int, order string) heading {
	h := heading{Name: "Namespace"}
	if column != namespaceColumn {
		h.Name, h.Description = t.columns[column].Name, truncate(t.columns[column].Description, maxCellBytes)
	}
	next := h.Name
	switch order {
	case h.Name:
		h.Order, next = "ascending", "-"+h.Name
	case "-" + h.Name:
		h.Order = "descending"
	}
	h.Link = p.With("sort", next, "page", "")
	return h
}

func (v *viewer) listCell(p *page, t *table, r *row, column int) listCell {
	if column == namespaceColumn {
		return listCell{Text: r.namespace}
	}
	c := listCell{Text: truncate(cmp.Or(age(t.instant(r, column)), r.cells[column]), maxCellBytes)}
	if c.Long = len(c.Text) > 60 || t.columns[column].Name == "Message"; c.Text == "<none>" {
		return listCell{}
	}
	switch name := t.columns[column].Name; {
	case slices.Contains([]string{"Status", "State", "Phase", "Ready", "Healthy"}, name), name == "Type" && r.event != nil:
		c.Tone = wordTone(c.Text)
		contradictsHealth := (c.Tone == good && r.health.unhealthy()) || c.Tone > r.health.Tone
		if r.event == nil && contradictsHealth { // the cell alone would mislead
			c.Tone = neutral
		}
	case name == "Object" && r.event != nil:
		c.Link = v.eventLink(p, r.event)
	}
	return c
}

// sort orders rows by a column, or in reverse if order has a leading minus. Ties keep the order of namespace and name.
func (t *table) sort(rows []*row, order string) error {
	name, descending := strings.CutPrefix(order, "-")
	column := t.column(name)
	if order == "" {
		return nil
	} else if column < 0 && name != "Namespace" {
		return apierrors.NewBadRequest(fmt.Sprintf("cannot sort by %q: there is no such column", name))
	}
	type keyed struct {
		row    *row
		index  int
		number float64
		text   string
	}
	keys, parse, now := make([]keyed, len(rows)), newNumberParser(), time.Now()
	for i, r := range rows {
		keys[i] = keyed{row: r, index: i}
		if column < 0 {
			keys[i].text = r.namespace
		} else if at := t.instant(r, column); !at.IsZero() {
			keys[i].number = now.Sub(at).Seconds()
		} else if keys[i].text = r.cells[column]; t.columns[column].Format != "name" {
			keys[i].number = parse(keys[i].text)
		}
	}
	slices.SortFunc(keys, func(a, b keyed) int {
		c := cmp.Compare(a.number, b.number)
		if c == 0 {
			c = compareNaturally(a.text, b.text)
		}
		if descending {
			c = -c
		}
		return cmp.Or(c, a.index-b.index)
	})
	for i, k := range keys {
		rows[i] = k.row
	}
	return nil
}

// newNumberParser returns a function that gives the value of an age such as 3d4h, or of a quantity such as 5Gi. Other text is 0.
func newNumberParser() func(string) float64 {
	ages := regexp.MustCompile(`^(?:(\d+)y)?(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?$`)
	return func(text string) (value float64) {
		text, _, _ = strings.Cut(text, " ") // 3 (5m ago)
		mayBeNumber := text != "" && len(text) <= 20 && (text[0] == '-' || isDigit(text[0]))
		if !mayBeNumber {
			return 0
		}
		if n, err := strconv.ParseFloat(text, 64); err == nil {
			return n
		}
		if parts := ages.FindStringSubmatch(text); parts != nil {
			for i, seconds := range []float64{365 * 86400, 86400, 3600, 60, 1} {
				n, _ := strconv.ParseFloat(parts[i+1], 64) // 0 for a unit that is absent
				value += n * seconds
			}
			return value
		}
		if strings.ContainsAny(text, "eE") { // a large exponent is slow to parse
			return 0
		}
		return parseQuantity(text)
	}
}

func parseQuantity(text string) float64 {
	q, err := apiresource.ParseQuantity(text)
	if err != nil {
		return 0
	}
	return q.AsApproximateFloat64()
}

// compareNaturally compares runs of digits by value, so that node-2 comes before node-10.
func compareNaturally(a, b string) int {
	for a != "" && b != "" {
		i, j := leadingDigits(a), leadingDigits(b)
		if i == 0 || j == 0 {
			i, j = 1, 1
		}
		if c := cmp.Or(cmp.Compare(i, j), strings.Compare(a[:i], b[:j])); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	return cmp.Compare(len(a), len(b))
}

func leadingDigits(text string) (n int) {
	for n < len(text) && isDigit(text[n]) {
		n++
	}
	return n
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func truncate(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}
