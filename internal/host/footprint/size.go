package footprint

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"k8s.io/apimachinery/pkg/api/resource"
)

const (
	// MaxCost bounds Size.Cost.
	MaxCost = 96 << 20

	// MaxDepth bounds the nesting of an object. Clients decode 10,000 levels, of which lists, tables and watch events take a few.
	MaxDepth = 1000

	// maxStructures bounds the objects and lists in one list, because validation may compare each of them with all others.
	maxStructures = 1 << 15

	// Parsing and comparing a quantity takes time and memory in proportion to its digits, with the exponent written out.
	maxQuantityLength, maxQuantityExponent = 256, 1000
)

// Weights of Size.Cost, in bytes.
const (
	copies       = 4    // of a decoded object in one write
	textCopies   = 6    // of its encoded form
	perKey       = 200  // a key of a map, in managed fields
	perValidated = 1024 // an item of a built-in kind's list or map, for which validation may report several errors
)

// What Go allocates for the values of an unstructured object, in bytes.
const (
	mapHeader = 48
	mapGroup  = 288 // holds the first eight entries
	mapEntry  = 72  // at the lowest load factor
	listBox   = 24
	listItem  = 16
	stringBox = 16
	numberBox = 8
)

// Size is the estimate for one document. The zero value is an empty document.
type Size struct {
	// Bytes is the memory that the decoded object occupies.
	Bytes int64
	// Depth is how deeply objects and lists are nested.
	Depth int
	// Indentation is how many spaces the values get in YAML, or in indented JSON.
	Indentation int64
	// Longest is the length of the longest list.
	Longest int
	// Merges describes the lists of a JSON document that a strategic merge patch merges item by item.
	Merges Merges
	// Unreadable is set if the document has a value that cannot be written as JSON and read again.
	Unreadable error

	text       int64 // bytes of the document as JSON
	nested     int64 // the sum of the lengths of all objects and lists
	work       int64 // the rest of Cost
	structures int   // the most objects and lists in one list
	rejected   error // a value that must not reach the decoder
}

// Merges counts lists and their items.
type Merges struct{ Lists, Items, Longest int }

// Cost is the memory that a write of the object needs at its peak, in bytes. CPU time is about proportional to it.
func (s Size) Cost() int64 {
	return copies*s.Bytes + textCopies*s.text + s.nested/8 + s.Indentation + s.work
}

// Nested is how many bytes are read if each object and list is decoded by itself, down to a depth, as the patch libraries do.
func (s Size) Nested(depth int) int64 { return min(s.nested, s.text*int64(depth)) }

// Check returns an error if the document exceeds a limit. It does not look at Unreadable.
func (s Size) Check() error { return s.CheckGrowth(Size{}) }

// CheckGrowth is Check for a document that replaces old. It may exceed a limit as far as old did, which an earlier release has stored.
func (s Size) CheckGrowth(old Size) error {
	switch {
	case s.rejected != nil && old.rejected == nil:
		return s.rejected
	case s.Depth > max(MaxDepth, old.Depth):
		return fmt.Errorf("it is nested too deeply: at most %d levels are accepted", MaxDepth)
	case s.structures > max(maxStructures, old.structures):
		return fmt.Errorf("it has a list of %d objects and lists, and at most %d are accepted", s.structures, maxStructures)
	case s.Cost() > max(MaxCost, old.Cost()):
		return TooCostly(s.Cost())
	}
	return nil
}

// TooCostly is the error for a cost above MaxCost.
func TooCostly(cost int64) error {
	return fmt.Errorf("its values, objects and lists would take about %d MiB of memory to process, and at most %d MiB are allowed: "+
		"split it into several objects", (cost+1<<20-1)>>20, MaxCost>>20)
}

var errQuantity = errors.New("quantity out of range")

// IsMalformed reports whether an error of Check is about a value, and not about the size of the document.
func IsMalformed(err error) bool { return errors.Is(err, errQuantity) || errors.Is(err, errMalformed) }

// CheckQuantity returns an error for the text of a quantity that would be expensive to parse or to compare.
func CheckQuantity(text []byte) error {
	text = bytes.TrimSpace(text)
	if len(text) > maxQuantityLength {
		return fmt.Errorf("%w: %.20q... has %d characters, and at most %d are accepted", errQuantity, text, len(text), maxQuantityLength)
	}
	at := bytes.LastIndexAny(text, "eE")
	if at < 0 {
		return nil
	}
	exponent, err := strconv.ParseInt(string(text[at+1:]), 10, 64)
	if err == nil && (exponent > maxQuantityExponent || exponent < -maxQuantityExponent) {
		return fmt.Errorf("%w: the exponent of %q must be between -%[3]d and %[3]d", errQuantity, string(text), maxQuantityExponent)
	}
	return nil
}

// checkStoredQuantity is CheckQuantity for a field of an object, which is stored in its canonical form. That form must pass the check too,
// and have the same value: apimachinery v0.37 has no suffix above E, and writes 1000E as 1.
func checkStoredQuantity(text []byte) error {
	if err := CheckQuantity(text); err != nil {
		return err
	}
	sent, err := resource.ParseQuantity(string(bytes.TrimSpace(text)))
	if err != nil {
		return nil //nolint:nilerr // decoding reports it, with its path
	}
	canonical := sent.String()
	if canonical == string(text) {
		return nil
	}
	if err := CheckQuantity([]byte(canonical)); err != nil {
		return err
	}
	if stored, err := resource.ParseQuantity(canonical); err != nil || !stored.Equal(sent) {
		return fmt.Errorf("%w: %q would be stored as %q: write it with an exponent, such as 1e21", errQuantity, text, canonical)
	}
	return nil
}

// escapes returns the maximum number of bytes by which encoding/json's escaping lengthens text.
func escapes(text []byte) (extra int64) {
	for _, c := range text {
		escaped := c <= '>' && ((c < ' ' && c != '\n' && c != '\t' && c != '\r') || c == '<' || c == '>' || c == '&')
		if escaped {
			extra += int64(len(`\u0000`)) - 1
		}
	}
	return extra
}

// Value returns the cost of an unstructured value, such as a default.
func Value(v any) int64 {
	switch v := v.(type) {
	case map[string]any:
		cost := int64(copies * (mapHeader + mapGroup))
		for name, each := range v {
			cost += Field(name) + Value(each)
		}
		return cost
	case []any:
		cost := int64(copies * (listBox + listItem*len(v)))
		for _, each := range v {
			cost += Value(each)
		}
		return cost
	case string:
		return copies*stringBox + (copies+textCopies)*int64(len(v))
	}
	return copies * numberBox
}

// Field returns the cost of a key of an unstructured object.
func Field(name string) int64 { return perKey + copies*mapEntry + (copies+textCopies)*int64(len(name)) }
