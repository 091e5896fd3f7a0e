package dashboard

import (
	"context"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	maxTerms       = 16
	matchesPerKind = 10
)

// results is the page of a search across kinds.
type results struct {
	Kinds      []kindResults
	Incomplete int // kinds that could not be listed
}

type kindResults struct {
	Resource *resource
	Total    int
	Matches  []item
}

func (v *viewer) searchAll(ctx context.Context, p *page) (*results, error) {
	found := &results{}
	if strings.TrimSpace(p.Param("q")) == "" {
		return found, nil
	}
	kinds := v.allowed.filter((*resource).stored)
	for _, l := range v.listAll(ctx, slices.Concat(kinds.filter((*resource).custom), kinds.filter((*resource).builtin)), p.Namespace) {
		if apierrors.IsUnauthorized(l.err) {
			return nil, l.err
		} else if l.err != nil {
			found.Incomplete++
			continue
		}
		rows, err := l.table.search(p.Param("q"))
		if err != nil {
			return nil, err
		}
		matches := kindResults{Resource: l.resource, Total: len(rows)}
		for _, r := range rows[:min(len(rows), matchesPerKind)] {
			matches.Matches = append(matches.Matches, itemOf(p, l.resource, r))
		}
		if len(rows) > 0 {
			found.Kinds = append(found.Kinds, matches)
		}
	}
	return found, nil
}

// search returns the rows that match all words of a query, in a new slice. docs/dashboard.md describes the words.
func (t *table) search(query string) ([]*row, error) {
	terms := strings.Fields(query)
	if len(terms) > maxTerms {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("the search has %d words; want at most %d", len(terms), maxTerms))
	}
	rows := slices.Clone(t.rows)
	for _, term := range terms {
		match, err := t.matcher(term)
		if err != nil {
			return nil, err
		}
		rows = slices.DeleteFunc(rows, func(r *row) bool { return !match(r) })
	}
	return rows, nil
}

func (t *table) matcher(term string) (func(*row) bool, error) {
	lower := strings.ToLower(term)
	name, value, qualified := strings.Cut(lower, ":")
	switch column := t.column(name); {
	case lower == "is:unhealthy":
		return func(r *row) bool { return r.health.unhealthy() }, nil
	case lower == "is:healthy":
		return func(r *row) bool { return r.health.Tone == good }, nil
	case lower == "has:problem":
		return (*row).troubled, nil
	case qualified && name == "is":
		return nil, apierrors.NewBadRequest(fmt.Sprintf("cannot search for %q: want is:healthy or is:unhealthy", term))
	case qualified && column >= 0:
		return func(r *row) bool { return matches(r.cells[column], value) }, nil
	case qualified && name == "namespace":
		return func(r *row) bool { return matches(r.namespace, value) }, nil
	case strings.Contains(term, "!="):
		label := strings.Replace(term, "!=", "=", 1)
		return func(r *row) bool { return !slices.Contains(r.labels, label) }, nil
	case strings.Contains(term, "="):
		label := strings.Replace(term, "==", "=", 1)
		return func(r *row) bool { return slices.Contains(r.labels, label) }, nil
	}
	contains := func(text string) bool { return matches(text, lower) }
	return func(r *row) bool {
		return contains(r.name) || contains(r.namespace) || slices.ContainsFunc(r.cells, contains) || slices.ContainsFunc(r.labels, contains)
	}, nil
}

// matches reports whether text contains a word in lower case, or equals it if the word is in quotes.
func matches(text, word string) bool {
	if len(word) >= 2 && strings.HasPrefix(word, `"`) && strings.HasSuffix(word, `"`) {
		return strings.EqualFold(text, word[1:len(word)-1])
	}
	return strings.Contains(strings.ToLower(text), strings.TrimPrefix(word, `"`)) // the closing quote may not have been typed yet
}
