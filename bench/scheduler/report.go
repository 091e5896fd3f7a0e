package main

import (
	"fmt"
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// String returns the row's measurements on one line.
func (r *row) String() string {
	text := fmt.Sprintf("%s, %d nodes:", r.title, r.nodes)
	for side, name := range []string{"keelson", "kube-scheduler"} {
		if len(r.samples[side]) > 0 {
			text += fmt.Sprintf(" %s %s pods/s,", name, r.rate(side))
		}
	}
	return strings.TrimSuffix(text, ",")
}

func (r *row) rate(side int) string { return r.figure(side, measure.Sample.Rate, measure.Number) }

func (r *row) cpu(side int) string { return r.figure(side, measure.Sample.PerOp, measure.Span) }

// figure prints the median of a side's figure, or a dash if it has none.
func (r *row) figure(side int, figure func(measure.Sample) float64, print func(float64) string) string {
	if len(r.samples[side]) == 0 {
		return "-"
	}
	return print(measure.OfSamples(r.samples[side], figure))
}

// The targets for Keelson's rate with few and many nodes, relative to its rate with the usual number, and for its memory, relative to
// kube-scheduler's side.
const (
	steady       = 0.7
	memoryTarget = 0.5
)

// report returns the tables, in Markdown.
func (r *run) report() string {
	var b strings.Builder
	var usual *row
	for _, line := range r.rows {
		if line.name == "plain" {
			usual = line
		}
	}
	measure.Header(&b, "pods", "nodes", "kube-scheduler, /s", "keelson, /s", "to kube", "target", "kube cpu a pod", "keelson cpu a pod")
	for _, line := range r.rows {
		if len(line.samples[keelsonSide]) == 0 {
			continue
		}
		toKube, target := "-", ""
		if len(line.samples[kubeSide]) == len(line.samples[keelsonSide]) {
			ratio := measure.Ratio(line.samples[keelsonSide], line.samples[kubeSide], measure.Sample.Rate)
			toKube = fmt.Sprintf("%.1f", ratio)
			if line.target > 0 {
				target = fmt.Sprintf("%.0f", line.target) + measure.Verdict(ratio >= line.target)
			}
		}
		if line.target == 0 && usual != nil && len(usual.samples[keelsonSide]) > 0 {
			ratio := measure.OfSamples(line.samples[keelsonSide], measure.Sample.Rate) / measure.OfSamples(usual.samples[keelsonSide], measure.Sample.Rate)
			target = fmt.Sprintf("%.2f of the rate with %d nodes, %.2f wanted,", ratio, usual.nodes, steady) + measure.Verdict(ratio >= steady)
		}
		measure.Line(&b, line.title, fmt.Sprint(line.nodes), line.rate(kubeSide), line.rate(keelsonSide), toKube, target, line.cpu(kubeSide), line.cpu(keelsonSide))
	}
	keelson, kube := float64(r.memory[keelsonSide].Resident), float64(r.memory[kubeSide].Resident)
	if keelson == 0 {
		return b.String()
	}
	b.WriteByte('\n')
	measure.Header(&b, "resident memory", "kube-scheduler, kube-apiserver, etcd", "keelson", "to kube", "target")
	cells := []string{"-", measure.Bytes(keelson), "-", ""}
	if kube > 0 {
		cells = []string{measure.Bytes(kube), measure.Bytes(keelson), measure.Times(keelson / kube), measure.Times(memoryTarget) + measure.Verdict(keelson <= memoryTarget*kube)}
	}
	measure.Line(&b, append([]string{fmt.Sprintf("%d nodes, %d pods", r.rows[len(r.rows)-1].nodes, r.held)}, cells...)...)
	return b.String()
}
