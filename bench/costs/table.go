package main

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// printTable prints the median and the range of each figure. With another build, the range is that of the ratios.
func printTable(out io.Writer, ours, theirs [][]figure, against string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if against == "" {
		fmt.Fprintln(w, "\tthis build\trange")
	} else {
		fmt.Fprintf(w, "\tthis build\t%s\tratio\trange of ratios\n", against)
	}
	for i, f := range ours[0] {
		var own, other, ratios []float64
		for round := range ours {
			own = append(own, ours[round][i].Value)
			if against != "" {
				other = append(other, theirs[round][i].Value)
				ratios = append(ratios, own[round]/other[round])
			}
		}
		fmt.Fprintf(w, "%s\t%.2f", f.Name, median(own))
		spread := own
		if against != "" {
			spread = ratios
			fmt.Fprintf(w, "\t%.2f\t%.2f", median(other), median(ratios))
		}
		fmt.Fprintf(w, "\t%.2f to %.2f\n", slices.Min(spread), slices.Max(spread))
	}
	if against != "" {
		fmt.Fprintln(w, "\nA ratio is the median of the rounds' ratios. Below 1, this build is better, except for the rates of bursts.")
	}
	return w.Flush()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}
