package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
	"time"
)

// The layout of the picture, in pixels.
const (
	width, left, right = 960, 60, 170
	panelHeight, gap   = 110, 44
	letter             = 6.2 // the approximate width of a character
)

// panel is one diagram: either stacked layers, or lines on a logarithmic scale, which have a gap where the value is 0.
type panel struct {
	title  string
	names  []string
	colors []string
	lines  bool
	value  func(s *sample, layer int) float64
	unit   string
}

var panels = []panel{
	{
		title: "Pods", names: stateNames[:], colors: []string{"#4c78a8", "#eeb03c", "#d64f4b", "#9aa3ad", "#d3d8dd"},
		value: func(s *sample, layer int) float64 { return float64(s.pods[layer]) },
	},
	{
		title:  "Nodes, by the share of their CPU that is requested",
		names:  []string{"up to a quarter", "up to a half", "up to three quarters", "more", "not ready"},
		colors: []string{"#dbe8f4", "#a3c7e3", "#5f9bcb", "#28618f", "#d64f4b"},
		value:  func(s *sample, layer int) float64 { return float64(s.nodes[layer]) },
	},
	{
		title: "Scheduling queue: pods without a node", names: []string{"waiting for a node"}, colors: []string{"#d64f4b"},
		value: func(s *sample, _ int) float64 { return float64(s.pods[waiting]) },
	},
	{
		title: "Time from a pod's creation until it is ready", names: []string{"99th percentile", "median"},
		colors: []string{"#c77d0a", "#4c78a8"}, lines: true, unit: " s",
		value: func(s *sample, layer int) float64 { return []time.Duration{s.p99, s.p50}[layer].Seconds() },
	},
}

// picture collects the elements of an SVG.
type picture struct {
	strings.Builder
	span time.Duration
}

func (p *picture) add(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (p *picture) x(at time.Duration) float64 {
	return left + (width-left-right)*float64(at)/float64(p.span)
}

// draw renders the whole scenario as an SVG.
func draw(s *scenario, samples []sample) []byte {
	p := &picture{span: s.Duration.Duration}
	rows := p.events(s, -1)
	top := 34 + 16*rows
	height := top + len(panels)*(panelHeight+gap) + 4
	p.Reset()
	p.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="system-ui, sans-serif" font-size="12" fill="#333">`, width, height)
	p.add(`<rect width="100%%" height="100%%" fill="#fff"/>`)
	for i := range panels {
		p.panel(&panels[i], samples, float64(top+i*(panelHeight+gap)))
	}
	p.events(s, height-gap+16)
	p.add(`</svg>`)
	return []byte(p.String())
}

// events labels the events above the diagrams, each with a line down to bottom, and returns the number of rows that it used.
func (p *picture) events(s *scenario, bottom int) int {
	var ends []float64 // of the last text in each row
	var texts strings.Builder
	for i := range s.Events {
		e := &s.Events[i]
		if e.At.Duration == 0 {
			continue // this is the initial state
		}
		x, text := p.x(e.At.Duration), clock(e.At.Duration)+" "+e.title()
		row := 0
		for row < len(ends) && ends[row] > x-4 {
			row++
		}
		if row == len(ends) {
			ends = append(ends, 0)
		}
		ends[row] = x + letter*float64(len(text))
		y := 16 + 16*row
		p.add(`<path d="M%.1f %dV%d" stroke="#888" stroke-dasharray="2 3"/>`, x, y-10, bottom)
		fmt.Fprintf(&texts, `<text x="%.1f" y="%d" stroke="#fff" stroke-width="4" paint-order="stroke">%s</text>`+"\n", x+4, y, html.EscapeString(text))
	}
	p.WriteString(texts.String())
	return len(ends)
}

func (p *picture) panel(d *panel, samples []sample, top float64) {
	value := d.value
	if d.lines {
		value = func(s *sample, layer int) float64 { return math.Log10(max(1, d.value(s, layer))) }
	}
	most := 0.0
	for i := range samples {
		sum := 0.0
		for layer := range d.names {
			if v := value(&samples[i], layer); d.lines {
				sum = max(sum, v)
			} else {
				sum += v
			}
		}
		most = max(most, sum)
	}
	step := tick(most)
	if d.lines {
		step = 1
	}
	most = max(step, step*math.Ceil(most/step))
	y := func(v float64) float64 { return top + panelHeight*(1-v/most) }
	p.add(`<text x="%d" y="%.0f" font-weight="600">%s</text>`, left, top-8, html.EscapeString(d.title))
	for v := 0.0; v <= most; v += step {
		label := v
		if d.lines {
			label = math.Pow(10, v)
		}
		p.add(`<path d="M%d %.1fH%d" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end" fill="#666">%s%s</text>`, left, y(v), width-right, left-6, y(v)+4, thousands(label), d.unit)
	}
	below := make([]float64, len(samples))
	for layer := range d.names {
		var up, down strings.Builder
		if !d.lines {
			for i := range slices.Backward(samples) {
				fmt.Fprintf(&down, " %.1f,%.1f", p.x(samples[i].at), y(below[i]))
			}
		}
		drawn := false
		for i := range samples {
			v := value(&samples[i], layer)
			switch {
			case !d.lines:
				below[i] += v // the base of the next layer
				fmt.Fprintf(&up, " %.1f,%.1f", p.x(samples[i].at), y(below[i]))
			case i == 0 || d.value(&samples[i], layer) == 0: // there was nothing to measure
				drawn = false
			case drawn:
				fmt.Fprintf(&up, "V%.1fH%.1f", y(v), p.x(samples[i].at))
			default: // the value covers the time since the previous sample
				fmt.Fprintf(&up, "M%.1f %.1fH%.1f", p.x(samples[i-1].at), y(v), p.x(samples[i].at))
				drawn = true
			}
		}
		if d.lines {
			p.add(`<path d="%s" fill="none" stroke="%s" stroke-width="4" stroke-linecap="round" stroke-linejoin="round"/>`, up.String(), d.colors[layer])
		} else {
			p.add(`<polygon points="%s%s" fill="%s"/>`, up.String()[1:], down.String(), d.colors[layer])
		}
		ly := top + 10 + 17*float64(layer)
		p.add(`<rect x="%d" y="%.1f" width="10" height="10" fill="%s"/><text x="%d" y="%.1f">%s</text>`, width-right+10, ly-9, d.colors[layer], width-right+25, ly, html.EscapeString(d.names[layer]))
	}
	every := max(time.Hour, (p.span / 8).Round(time.Hour))
	if p.span < 4*time.Hour {
		every = max(time.Minute, (p.span / 6).Round(time.Minute))
	}
	for at := time.Duration(0); at <= p.span; at += every {
		p.add(`<text x="%.1f" y="%.0f" text-anchor="middle" fill="#666">%s</text>`, p.x(at), top+panelHeight+15, clock(at))
	}
}

// tick returns the distance between the grid lines of a scale that goes up to most: 1, 2 or 5 times a power of ten.
func tick(most float64) float64 {
	if most <= 0 {
		return 1
	}
	power := math.Pow(10, math.Floor(math.Log10(most/2)))
	for _, n := range []float64{5, 2, 1} {
		if most/(n*power) >= 2 {
			return max(1, n*power)
		}
	}
	return max(1, power)
}

func thousands(v float64) string {
	if v >= 10_000 {
		return fmt.Sprintf("%d,%03d", int(v)/1000, int(v)%1000)
	}
	return fmt.Sprint(int(v))
}
