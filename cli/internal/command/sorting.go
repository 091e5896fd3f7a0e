package command

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/kubernetes/jsonpath"
)

// sortOrder is the --sort-by of get. The zero value keeps the order.
type sortOrder struct {
	text string
	path jsonpath.Path
}

func (o *sortOrder) String() string { return o.text }
func (o *sortOrder) Type() string   { return "path" }

// Set accepts a path with or without its braces and its first dot, as kubectl does.
func (o *sortOrder) Set(value string) (err error) {
	if strings.HasPrefix(value, "{") && strings.HasSuffix(value, "}") {
		value = value[1 : len(value)-1]
	}
	if o.text = "." + strings.TrimPrefix(value, "."); o.text == "." {
		return errors.New("want a path such as .metadata.creationTimestamp")
	}
	o.path, err = parsePath(o.text)
	return err
}

// sort orders the rows of each section. Rows without the field come first, but a field that no row has is probably misspelled.
func (o *sortOrder) sort(sections []section) error {
	if o.path == nil || len(sections) == 0 {
		return nil
	}
	keys := map[*object]sortKey{}
	for _, s := range sections {
		for _, item := range s.Rows {
			if found := o.path.Find(item.Object.Object); len(found) > 0 {
				keys[item.Object] = newSortKey(formatValue(found[0]))
			}
		}
		slices.SortStableFunc(s.Rows, func(a, b row) int { return keys[a.Object].compare(keys[b.Object]) })
	}
	if len(keys) == 0 {
		return fmt.Errorf("--sort-by: no object has the field %s", o.text)
	}
	return nil
}

// sortKey orders absent values, then numbers and quantities, and then text.
type sortKey struct {
	class  int
	number float64
	text   string
}

var (
	quantityText = regexp.MustCompile(`^-?\d{1,20}(\.\d{1,20})?([numkMGTPE]|[KMGTPE]i|e[+-]\d\d?)?$`) // a large exponent is slow to parse
	digitRun     = regexp.MustCompile(`\d+`)
)

func newSortKey(value string) sortKey {
	// With padded numbers, web-2 precedes web-10.
	key := sortKey{class: 2, text: digitRun.ReplaceAllStringFunc(value, func(n string) string { return fmt.Sprintf("%020s", n) })}
	if quantityText.MatchString(value) {
		if q, err := resource.ParseQuantity(value); err == nil {
			key.class, key.number = 1, q.AsApproximateFloat64()
		}
	}
	return key
}

func (k sortKey) compare(other sortKey) int {
	return cmp.Or(cmp.Compare(k.class, other.class), cmp.Compare(k.number, other.number), cmp.Compare(k.text, other.text))
}
