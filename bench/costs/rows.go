package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
)

const (
	defaultRows = "claims,wake-ups,ci,tunnel,sets,writes"
	countedRows = "jobs,writes,commands"

	ciRow = "ci"
)

// row is one workload.
type row struct {
	name    string
	measure func(*plan, context.Context, *subject) error
	needs   string // a path that a commit must have
	without string // the build tag for a commit that lacks it
}

func allRows() []row {
	return []row{
		{name: "claims", measure: (*plan).measureClaims, needs: "gateway", without: "nogateway"},
		{name: "wake-ups", measure: (*plan).measureWakeUps, needs: "gateway", without: "nogateway"},
		{name: "spread", measure: (*plan).measureSpreading, needs: "gateway", without: "nogateway"},
		{name: ciRow, measure: (*plan).measureCI, needs: "examples/ci", without: "nojobs"},
		{name: "tunnel", measure: (*plan).measureTunnel, needs: "gateway", without: "nogateway"},
		{name: "sets", measure: (*plan).measureSets, needs: "gateway", without: "nogateway"},
		{name: "jobs", measure: (*plan).measureJobs, needs: "examples/ci", without: "nojobs"},
		{name: "writes", measure: (*plan).measureWrites, needs: "go.mod"},
		{name: "commands", measure: (*plan).measureCommands, needs: "container", without: "nocommands"},
	}
}

func (p *plan) chooseRows(names string) error {
	all := allRows()
	for name := range strings.SplitSeq(names, ",") {
		at := slices.IndexFunc(all, func(r row) bool { return r.name == name })
		if at < 0 {
			return fmt.Errorf("-rows has %q, want some of %s", name, rowNames(all))
		}
		if p.has(name) {
			return fmt.Errorf("-rows has %q twice", name)
		}
		p.rows = append(p.rows, all[at])
	}
	return nil
}

// rejectUnusedFlags returns an error for a flag that none of the chosen rows reads.
func (p *plan) rejectUnusedFlags(flags *flag.FlagSet) (err error) {
	readers := map[string][]string{
		"units": {"claims", "wake-ups", "spread"}, "ci-jobs": {ciRow}, "ci": {ciRow}, "requests": {"tunnel", "sets"}, "sets": {"sets"},
		"jobs": {"jobs", "commands"}, "commands": {"commands"}, "objects": {"writes"},
	}
	flags.Visit(func(f *flag.Flag) {
		if rows := readers[f.Name]; rows != nil && !slices.ContainsFunc(rows, p.has) {
			err = fmt.Errorf("-%s has no effect on the rows %s: add %s to -rows", f.Name, rowNames(p.rows), strings.Join(rows, " or "))
		}
	})
	return err
}

func (p *plan) has(name string) bool {
	return slices.ContainsFunc(p.rows, func(r row) bool { return r.name == name })
}

func rowNames(rows []row) string {
	var names []string
	for _, r := range rows {
		names = append(names, r.name)
	}
	return strings.Join(names, ",")
}
