package dashboard

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// chart is a stack of series. In its coordinates, a step is 1 wide, and y counts down from Top.
type chart struct {
	Title       string
	Steps, Top  int
	Per         string // the time that a value covers, if it counts events
	Layers      []layer
	Gap         int    // the number of steps at the beginning that have no data
	Begins      string // how long ago the data begins, if there is a gap
	Description string // the text alternative, for screen readers
}

type layer struct {
	Class, Label string
	Path         string // empty if all values are 0
}

// charts returns the charts, or none if the member that runs the controllers does not respond.
func (v *viewer) charts(ctx context.Context, namespace string) (all []chart) {
	var reported adminapi.Charts
	if v.report(ctx, adminapi.ChartsPath, url.Values{"namespace": {namespace}}, &reported) != nil {
		return nil
	}
	for _, c := range reported.Items {
		if len(c.Series) > 0 && len(c.Series[0].Values) > 0 && reported.Step.Duration > 0 {
			all = append(all, newChart(c, &reported))
		}
	}
	return all
}

func newChart(from adminapi.Chart, all *adminapi.Charts) chart {
	c, step := chart{Title: from.Title, Steps: len(from.Series[0].Values)}, all.Step.Duration
	if first := all.Now.Truncate(step).Add(-time.Duration(c.Steps-1) * step); all.Since.After(first) {
		c.Gap, c.Begins = min(c.Steps-1, int(all.Since.Sub(first)/step)), duration.HumanDuration(all.Now.Sub(all.Since))
	}
	levels := [][]int{make([]int, c.Steps)} // below and above each series
	for i, s := range from.Series {
		level := slices.Clone(levels[i])
		for at := c.Gap; at < min(c.Steps, len(s.Values)); at++ {
			level[at] += s.Values[at]
		}
		levels = append(levels, level)
	}
	c.Top = max(1, slices.Max(levels[len(levels)-1]))
	if from.Counter {
		c.Per = duration.HumanDuration(step)
	}
	var descriptions []string
	for i, s := range from.Series {
		below, above := levels[i], levels[i+1]
		var now, peak, sum, peakAt int
		for at := range above {
			now = above[at] - below[at]
			sum += now
			if now >= peak {
				peak, peakAt = now, at
			}
		}
		if peak == 0 && i > 0 {
			continue
		}
		l := layer{Class: seriesClass(s.Name), Label: formatCount(now) + " " + s.Name}
		if from.Counter {
			l.Label = formatCount(sum) + " " + s.Name + " in total"
		}
		description := l.Label
		if peak > 0 {
			l.Path = c.outline(below, above)
			description += fmt.Sprintf(", with a peak of %d %s", peak, describeStep(c.Steps-1-peakAt, step))
		}
		c.Layers, descriptions = append(c.Layers, l), append(descriptions, description)
	}
	c.Description = c.Title + " in the last hour: " + strings.Join(descriptions, "; ")
	return c
}

// outline returns the SVG path of the area between two levels.
func (c *chart) outline(below, above []int) string {
	var path strings.Builder
	fmt.Fprintf(&path, "M%d %d", c.Gap, c.Top-below[c.Gap])
	for at := c.Gap; at < c.Steps; at++ {
		fmt.Fprintf(&path, "V%dH%d", c.Top-above[at], at+1)
	}
	for at := c.Steps - 1; at >= c.Gap; at-- {
		fmt.Fprintf(&path, "V%dH%d", c.Top-below[at], at)
	}
	return path.String() + "Z"
}

func describeStep(age int, step time.Duration) string {
	if age == 0 {
		return "now"
	}
	return duration.HumanDuration(time.Duration(age)*step) + " ago"
}

// seriesClass returns the CSS class that colors a series.
func seriesClass(name string) string {
	switch name {
	case adminapi.ReadySeries:
		return good.String()
	case adminapi.NotReadySeries:
		return warning.String()
	case adminapi.LostSeries, adminapi.FailedSeries:
		return bad.String()
	case adminapi.IdleSeries:
		return neutral.String()
	}
	return "accent"
}
