package featuregates

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

//go:embed gates.txt
var table string

// Gate is one feature gate.
type Gate struct {
	Name    string
	Stage   string // ALPHA, BETA, GA or DEPRECATED
	Default bool
	Locked  bool     // to its default
	Needs   []string // gates that must be on for this one to be on
}

// All returns the gates, sorted by name.
func All() []Gate {
	var all []Gate
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); f[0] != "#" {
			all = append(all, Gate{Name: f[0], Stage: f[1], Default: f[2] == "true", Locked: f[3] == "locked", Needs: f[4:]})
		}
	}
	return all
}

// Parse applies settings such as "ContainerStopSignals=true" to the defaults, by kube-apiserver's rules, and returns the
// value of every gate.
func Parse(settings []string) (map[string]bool, error) {
	all, given := All(), map[string]bool{}
	for _, setting := range settings {
		name, text, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(setting, "kube:"), ":"), "=")
		name = strings.TrimSpace(name)
		i := slices.IndexFunc(all, func(g Gate) bool { return g.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("unrecognized feature gate: %s: want a gate of Kubernetes 1.37", name)
		}
		value, err := strconv.ParseBool(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("%q: want %s=true or %s=false", setting, name, name)
		}
		if all[i].Locked && value != all[i].Default {
			return nil, fmt.Errorf("cannot set feature gate %s to %t, feature is locked to %t", name, value, !value)
		}
		given[name] = value
	}
	on := make(map[string]bool, len(all))
	for _, g := range all {
		on[g.Name] = g.Default
		if value, ok := given[map[string]string{"ALPHA": "AllAlpha", "BETA": "AllBeta"}[g.Stage]]; ok {
			on[g.Name] = value
		}
		if value, ok := given[g.Name]; ok {
			on[g.Name] = value
		}
	}
	var errs []error
	for _, g := range all {
		if off := slices.DeleteFunc(g.Needs, func(name string) bool { return on[name] }); on[g.Name] && len(off) > 0 {
			errs = append(errs, fmt.Errorf("%s is enabled, but depends on features that are disabled: %v", g.Name, off))
		}
	}
	return on, errors.Join(errs...)
}
