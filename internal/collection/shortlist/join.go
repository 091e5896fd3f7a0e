package shortlist

import (
	"fmt"
	"strings"
)

// Join lists the first names, up to a limit, and counts the rest.
func Join(names []string, limit int) string {
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
}
