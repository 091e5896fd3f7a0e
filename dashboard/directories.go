package dashboard

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// maxDirectories limits the rows on an agent's page.
const maxDirectories = 100

// directories is the lasting data on an agent, as far as the viewer may list its units.
type directories struct {
	Rows    []directoryRow // the largest first
	Omitted int
	Total   string
	Error   string // why there is no list
}

type directoryRow struct {
	ID, Owner, Link string
	Health          health
	Size, Problem   string
}

// directories returns nil if there is nothing to show.
func (v *viewer) directories(ctx context.Context, p *page, agentName string) *directories {
	var list adminapi.List[adminapi.Directory]
	err := v.report(ctx, adminapi.DirectoriesPath, url.Values{"resource": {p.Resource.Name()}, "name": {agentName}}, &list)
	switch {
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err): // an API server that is no control plane
		return nil
	case err != nil:
		return &directories{Error: err.Error()}
	case len(list.Items) == 0:
		return nil
	}
	slices.SortFunc(list.Items, func(a, b adminapi.Directory) int {
		byOwner := compareNaturally(a.Owner.Describe(), b.Owner.Describe())
		return cmp.Or(cmp.Compare(knownBytes(b), knownBytes(a)), byOwner, cmp.Compare(a.ID, b.ID))
	})
	shown := list.Items[:min(len(list.Items), maxDirectories)]
	out := &directories{Omitted: len(list.Items) - len(shown), Total: describeTotal(list.Items)}
	for _, dir := range shown {
		row := directoryRow{
			ID: dir.ID, Owner: dir.Owner.Describe(), Health: directoryHealth(dir.State),
			Size: adminapi.DescribeSize(dir.Size, time.Now()), Problem: dir.Size.Problem,
		}
		if dir.HasUnit {
			row.Link = p.ObjectLink(v.resources.byName(dir.Owner.Resource), dir.Owner.Namespace, dir.Owner.Name)
		}
		out.Rows = append(out.Rows, row)
	}
	return out
}

func knownBytes(dir adminapi.Directory) int64 { return *cmp.Or(dir.Size.Bytes, new(int64)) }

func describeTotal(dirs []adminapi.Directory) string {
	total := agentapi.DataSize{MeasuredAt: time.Now()}
	var sum int64
	for _, dir := range dirs {
		sum += knownBytes(dir)
		total.Problem = cmp.Or(total.Problem, dir.Size.Problem)
		if dir.Size.Bytes != nil {
			total.Bytes = &sum
		}
	}
	return adminapi.DescribeSize(total, total.MeasuredAt)
}

func directoryHealth(state string) health {
	switch state {
	case agentapi.DataMissing:
		return health{Tone: bad, State: state}
	case agentapi.DataUnowned, agentapi.DataGivenUp:
		return health{Tone: warning, State: state}
	}
	return health{State: state}
}
