package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// idleWarmUp lets the tunnels and connections of the start close.
const idleWarmUp = 2 * time.Minute

// measureIdle prints the traffic of the agents, of which one runs a unit with a port.
func (s *site) measureIdle(ctx context.Context, out io.Writer) error {
	units, err := s.createSet(ctx, setName, 1)
	if err != nil {
		return err
	}
	s.progress.Printf("waiting for %s, and counting for %s", idleWarmUp, s.idle)
	before, err := s.countAfter(ctx, idleWarmUp)
	if err != nil {
		return err
	}
	after, err := s.countAfter(ctx, s.idle)
	if err != nil {
		return err
	}
	var table strings.Builder
	measure.Header(&table, "agent", "serves a port", "packets", "IP bytes", "MB a day")
	for i, a := range s.agents {
		bytes := after[i].bytes - before[i].bytes
		measure.Line(&table, a.Name, strconv.FormatBool(a.Name == units[0].Status.Agent), strconv.Itoa(after[i].packets-before[i].packets),
			strconv.Itoa(bytes), fmt.Sprintf("%.2f", float64(bytes)/1e6*24/s.idle.Hours()))
	}
	_, err = io.WriteString(out, table.String())
	return err
}

// ipTraffic is what a namespace has sent and received over IPv4.
type ipTraffic struct{ packets, bytes int }

func (s *site) countAfter(ctx context.Context, wait time.Duration) (all []ipTraffic, _ error) {
	if !rungroup.Sleep(ctx, wait) {
		return nil, ctx.Err()
	}
	for _, a := range s.agents {
		dir := fmt.Sprintf("/proc/%d/net/", a.running.PID())
		packets, packetsErr := sumCounters(dir+"snmp", "InReceives", "OutRequests")
		bytes, bytesErr := sumCounters(dir+"netstat", "InOctets", "OutOctets")
		if err := errors.Join(packetsErr, bytesErr); err != nil {
			return nil, err
		}
		all = append(all, ipTraffic{packets, bytes})
	}
	return all, nil
}

// sumCounters reads a file in which each line of names is followed by one of values.
func sumCounters(path string, names ...string) (sum int, _ error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	counters := map[string]string{}
	for pair := range slices.Chunk(strings.Split(string(data), "\n"), 2) {
		keys, values := strings.Fields(pair[0]), strings.Fields(pair[len(pair)-1])
		for i := range min(len(keys), len(values)) {
			counters[keys[i]] = values[i]
		}
	}
	for _, name := range names {
		n, err := strconv.Atoi(counters[name])
		if err != nil {
			return 0, fmt.Errorf("%s: %s: %w", path, name, err)
		}
		sum += n
	}
	return sum, nil
}
