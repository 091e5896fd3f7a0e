package dashboard

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"strconv"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// formatAmount formats an amount of a resource. An application chooses its own units, so only large amounts are assumed to be bytes.
func formatAmount(name string, n float64) string {
	switch inBytes := name == string(corev1.ResourceMemory) || name == string(corev1.ResourceEphemeralStorage); {
	case inBytes && n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", n/(1<<30))
	case inBytes && n >= 1<<20:
		return fmt.Sprintf("%.0f MiB", n/(1<<20))
	}
	return strconv.FormatFloat(math.Round(n*1000)/1000, 'f', -1, 64)
}

// share is how much of one resource of a node or an agent is requested.
type share struct {
	Name string
	usage
}

func (s share) String() string {
	return formatAmount(s.Name, s.Used) + " of " + formatAmount(s.Name, s.Total)
}

func sharesOf(reported []adminapi.Share) (all []share) {
	for _, s := range reported {
		all = append(all, share{Name: s.Name, usage: usage{Used: s.Requested, Total: s.Offered}})
	}
	return all
}

func describeShortage(s adminapi.Shortage) string {
	return fmt.Sprintf("%s: requests %s; %s of %s free",
		s.Name, formatAmount(s.Name, s.Wanted), formatAmount(s.Name, max(0, s.Offered-s.Requested)), formatAmount(s.Name, s.Offered))
}

// capacity returns the requested resources of the machines that a query for adminapi.CapacityPath selects.
func (v *viewer) capacity(ctx context.Context, r *resource, query url.Values) (c adminapi.Capacity) {
	query.Set("resource", r.Name())
	_ = v.report(ctx, adminapi.CapacityPath, query, &c) // pages work without the figures
	return c
}
