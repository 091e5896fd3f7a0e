package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Profile is an additional scheduling profile, which a unit selects through its schedulerName. It inherits the
// scheduler's plugins and weights, with the changes that its fields specify.
type Profile struct {
	// Plugins are appended to the scheduler's plugins.
	Plugins []Plugin

	// Without names the scheduler's plugins that are disabled in this profile.
	Without []string

	// Weights overrides the scheduler's score weights. It is keyed by plugin name.
	Weights map[string]int64
}

// profile is the runtime state of a Profile.
type profile struct {
	stages
	weights map[string]int64
	groups  *groups // used only by the loop
	mixed   *mixed  // nil if every plugin that decides is a Grouper
}

// newProfile validates plugins and weights. field is their path in the Config.
func newProfile(plugins []Plugin, weights map[string]int64, field string) (*profile, error) {
	names := make(map[string]bool, len(plugins))
	for i, p := range plugins {
		if p == nil || p.Name() == "" {
			return nil, fmt.Errorf("scheduler: %splugin %d: want one with a name", field, i)
		}
		if names[p.Name()] {
			return nil, fmt.Errorf("scheduler: %splugin %s is given twice", field, p.Name())
		}
		names[p.Name()] = true
		if err := validateSharing(p); err != nil {
			return nil, fmt.Errorf("scheduler: %splugin %s: %w", field, p.Name(), err)
		}
	}
	for name, w := range weights {
		if !names[name] || w < 0 {
			return nil, fmt.Errorf("scheduler: %sWeights[%q] = %d: want a weight of 0 or more for one of %s", field, name, w, strings.Join(slices.Sorted(maps.Keys(names)), ", "))
		}
	}
	p := &profile{stages: newStages(plugins), weights: make(map[string]int64, len(plugins))}
	if err := p.validateQuotaPreemption(); err != nil {
		return nil, fmt.Errorf("scheduler: %s%w", field, err)
	}
	for _, plugin := range plugins {
		if w, ok := plugin.(Weigher); ok {
			p.weights[plugin.Name()] = w.Weight()
		}
	}
	maps.Copy(p.weights, weights)
	p.groups, p.mixed = newGroups(&p.stages, p.weights), newMixed(p)
	return p, nil
}

// deriveProfile returns the profile that results from p and the scheduler's plugins and weights.
func deriveProfile(p Profile, plugins []Plugin, weights map[string]int64, field string) (*profile, error) {
	for _, name := range p.Without {
		if !slices.ContainsFunc(plugins, func(p Plugin) bool { return p.Name() == name }) {
			return nil, fmt.Errorf("scheduler: %sWithout: the scheduler has no plugin %s", field, name)
		}
	}
	own := slices.DeleteFunc(slices.Clone(plugins), func(plugin Plugin) bool { return slices.Contains(p.Without, plugin.Name()) })
	merged := maps.Clone(p.Weights)
	for name, w := range weights {
		if _, ok := merged[name]; !ok && !slices.Contains(p.Without, name) {
			if merged == nil {
				merged = make(map[string]int64)
			}
			merged[name] = w
		}
	}
	return newProfile(append(own, p.Plugins...), merged, field)
}

// newProfiles returns the profiles by schedulerName, including the one with the scheduler's own plugins. As a method, it would make every
// user of Config compile the generic types in a profile.
func newProfiles(c Config, plugins []Plugin) (map[string]*profile, error) {
	first, err := newProfile(plugins, c.Weights, "")
	if err != nil {
		return nil, err
	}
	own := cmp.Or(c.Name, corev1.DefaultSchedulerName)
	out := map[string]*profile{own: first}
	for _, name := range slices.Sorted(maps.Keys(c.Profiles)) {
		if name == "" || name == own {
			return nil, fmt.Errorf("scheduler: Profiles[%q]: want another name than %s, which the scheduler's own plugins have", name, own)
		}
		if out[name], err = deriveProfile(c.Profiles[name], plugins, c.Weights, fmt.Sprintf("Profiles[%q]: ", name)); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Validate returns an error if [New] would reject the workload, weights or profiles of c with the given plugins.
func (c Config) Validate(plugins []Plugin) error {
	if err := c.validate(); err != nil {
		return err
	}
	_, err := newProfiles(c, plugins)
	return err
}

// validate also fills in the default workload.
func (c *Config) validate() error {
	if c.ReserveAfter < 0 {
		return fmt.Errorf("scheduler: ReserveAfter = %s: want a positive duration, or 0 for never", c.ReserveAfter)
	}
	return c.Workload.validate()
}

// profile returns the profile of a unit. Units that this scheduler does not place get the first profile, for dry runs.
func (s *Scheduler) profile(u *Unit) *profile {
	if p, ok := s.profiles[u.Pod.Spec.SchedulerName]; ok {
		return p
	}
	return s.profiles[s.cfg.Name]
}

// plugins returns the plugins of all profiles, without duplicates.
func (s *Scheduler) plugins() ([]Plugin, error) {
	var out []Plugin
	known := make(map[string]Plugin)
	for _, name := range slices.Sorted(maps.Keys(s.profiles)) {
		for _, p := range s.profiles[name].all {
			other, again := known[p.Name()]
			if !again {
				known[p.Name()] = p
				out = append(out, p)
				continue
			}
			if _, informed := p.(Informed); informed && (!reflect.ValueOf(p).Comparable() || p != other) {
				return nil, fmt.Errorf("scheduler: Profiles[%q]: plugin %s has state, so all profiles must share one pointer to it", name, p.Name())
			}
		}
	}
	return out, nil
}
