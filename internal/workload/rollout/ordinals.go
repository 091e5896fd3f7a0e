package rollout

import (
	"strconv"
	"strings"
)

// Ordinal returns the number of a replica that is named SET-NUMBER, or -1 for any other name.
func Ordinal(set, name string) int {
	text, ok := strings.CutPrefix(name, set+"-")
	n, err := strconv.Atoi(text)
	canonical := err == nil && n >= 0 && strconv.Itoa(n) == text
	if !ok || !canonical {
		return -1
	}
	return n
}
