package adminapi

import (
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Directory is one directory of lasting data.
type Directory struct {
	ID    string             `json:"id"`
	Agent string             `json:"agent"`
	Owner agentapi.DataOwner `json:"owner"`
	State string             `json:"state"`
	Size  agentapi.DataSize  `json:"size"`

	// HasUnit means that the owner's unit exists, and is not merely another with that name.
	HasUnit bool `json:"hasUnit,omitempty"`
}

// DescribeSize returns a text such as "1.5 GiB", "at least 20 MiB (7m ago)" or "unknown".
func DescribeSize(size agentapi.DataSize, now time.Time) string {
	if size.Bytes == nil {
		return "unknown"
	}
	text := FormatBytes(*size.Bytes)
	if size.Problem != "" {
		text = "at least " + text
	}
	if age := now.Sub(size.MeasuredAt); age >= time.Minute {
		text += " (" + duration.ShortHumanDuration(age) + " ago)"
	}
	return text
}

// FormatBytes returns a text such as "1.5 GiB".
func FormatBytes(n int64) string {
	size, unit := float64(n), "B"
	for _, next := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if size >= 1024 {
			size, unit = size/1024, next
		}
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + unit
}
