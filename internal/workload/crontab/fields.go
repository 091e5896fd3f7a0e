package crontab

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/robfig/cron/v3"
)

// wildcard is the bit by which cron.SpecSchedule knows that a field is unrestricted. If neither field of days is, a match of either counts.
const wildcard = 1 << 63

// field describes the values of one of the five fields.
type field struct {
	min, max      uint
	names         []string // of the values from min on
	sevenIsSunday bool
}

// parseFields sets the five fields of a schedule. It replaces the library's parser, which allocates up to 40 times the length of the text.
func parseFields(text string, sevenIsSunday bool, into *cron.SpecSchedule) (err error) {
	const want = 5
	var lists []string
	count := 0
	for list := range strings.FieldsSeq(text) {
		if count++; count <= excerptLength { // enough to quote them
			lists = append(lists, list)
		}
	}
	if count != want {
		return fmt.Errorf("expected exactly %d fields, found %d: [%s]", want, count, Excerpt(strings.Join(lists, " ")))
	}
	fields := [want]field{
		{min: 0, max: 59},
		{min: 0, max: 23},
		{min: 1, max: 31},
		{min: 1, max: 12, names: []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}},
		{min: 0, max: 6, names: []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}, sevenIsSunday: sevenIsSunday},
	}
	for i, bits := range [want]*uint64{&into.Minute, &into.Hour, &into.Dom, &into.Month, &into.Dow} {
		if *bits, err = fields[i].parseList(lists[i]); err != nil {
			return err
		}
	}
	return nil
}

// parseList returns a bit for each value in a list that is separated by commas.
func (f field) parseList(list string) (bits uint64, _ error) {
	for item := range strings.SplitSeq(list, ",") {
		if item == "" {
			continue
		}
		more, err := f.parseItem(item)
		if err != nil {
			return 0, err
		}
		bits |= more
	}
	return bits, nil
}

// parseItem reads a value, a range or a wildcard, each with an optional step.
func (f field) parseItem(item string) (bits uint64, err error) {
	span, stepText, hasStep := strings.Cut(item, "/")
	from, to, isRange := strings.Cut(span, "-")
	first, last, step := f.min, f.max, uint(1)
	isWildcard := from == "*" || from == "?"
	if !isWildcard {
		if first, err = f.parseValue(from); err != nil {
			return 0, err
		}
		switch {
		case strings.Contains(to, "-"):
			return 0, fmt.Errorf("too many hyphens: %s", Excerpt(item))
		case isRange:
			if last, err = f.parseValue(to); err != nil {
				return 0, err
			}
		case !hasStep:
			last = first
		}
	}
	if strings.Contains(stepText, "/") {
		return 0, fmt.Errorf("too many slashes: %s", Excerpt(item))
	}
	if hasStep {
		if step, err = parseNumber(stepText); err != nil {
			return 0, err
		}
	}
	switch {
	case f.sevenIsSunday && !isWildcard && endsWithSeven(span, stepText):
		bits = bitsOf(first, 7, step)
		return bits&^(1<<7) | bits>>7, nil
	case first < f.min:
		return 0, fmt.Errorf("beginning of range (%d) below minimum (%d): %s", first, f.min, Excerpt(item))
	case last > f.max:
		return 0, fmt.Errorf("end of range (%d) above maximum (%d): %s", last, f.max, Excerpt(item))
	case first > last:
		return 0, fmt.Errorf("beginning of range (%d) beyond end of range (%d): %s", first, last, Excerpt(item))
	case step == 0:
		return 0, fmt.Errorf("step of range should be a positive number: %s", Excerpt(item))
	case isWildcard && step == 1:
		return bitsOf(first, last, step) | wildcard, nil
	}
	return bitsOf(first, last, step), nil
}

// endsWithSeven reports whether the parts of an item are 7 or a range up to it, and a step. It wants single digits, since release
// 896201d6 reads no other spelling.
func endsWithSeven(span, step string) bool {
	if span != "7" && span[1:] != "-7" {
		return false
	}
	return span[0] <= '7' && (step == "" || (len(step) == 1 && step >= "1" && step <= "7"))
}

func (f field) parseValue(text string) (uint, error) {
	if text == "" || text[0] <= '9' {
		return parseNumber(text)
	}
	if i := slices.IndexFunc(f.names, func(name string) bool { return isSpelled(name, text) }); i >= 0 {
		return f.min + uint(i), nil
	}
	return parseNumber(text)
}

// isSpelled reports whether name is the lower case of text, without allocating that.
func isSpelled(name, text string) bool {
	for _, r := range text {
		if name == "" || unicode.ToLower(r) != rune(name[0]) {
			return false
		}
		name = name[1:]
	}
	return name == ""
}

func parseNumber(text string) (uint, error) {
	n, err := strconv.Atoi(text)
	if err != nil {
		text = Excerpt(text)
		return 0, fmt.Errorf("failed to parse int from %s: strconv.Atoi: parsing %q: %w", text, text, errors.Unwrap(err))
	}
	if n < 0 {
		return 0, fmt.Errorf("negative number (%d) not allowed: %s", n, Excerpt(text))
	}
	return uint(n), nil
}

func bitsOf(first, last, step uint) (bits uint64) {
	for value := first; value <= last; value += step {
		bits |= 1 << value
	}
	return bits
}
