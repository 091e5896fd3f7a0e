package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/api/resource"
)

// scenario describes what happens to a cluster, as read from a file.
type scenario struct {
	Duration  duration `yaml:"duration"`
	Manifests []string `yaml:"manifests"` // relative to the scenario's file
	Teams     teams    `yaml:"teams"`
	Nodes     nodes    `yaml:"nodes"`
	Pull      duration `yaml:"pull"`  // the maximum time to pull an image
	Start     duration `yaml:"start"` // the maximum time for a container to become ready
	Events    []event  `yaml:"events"`

	file string
	seed uint64
	most int // the largest number of nodes at any time
}

// teams are many namespaces with identical contents, named team-001 and so on.
type teams struct {
	Count    int    `yaml:"count"`
	Manifest string `yaml:"manifest"` // relative to the scenario's file; objects without a namespace are created in each
}

type nodes struct {
	Count  int      `yaml:"count"`
	Zones  []string `yaml:"zones"`
	CPU    quantity `yaml:"cpu"`
	Memory quantity `yaml:"memory"`
}

// event is one thing that happens at a given time. Exactly one of its other fields is set.
type event struct {
	At      duration `yaml:"at"`
	Join    int      `yaml:"join"`    // this many nodes join
	Die     int      `yaml:"die"`     // this many nodes fail permanently
	Outage  *outage  `yaml:"outage"`  // a zone is unreachable for a while
	Traffic *traffic `yaml:"traffic"` // a Deployment's load changes
	Rollout *rollout `yaml:"rollout"` // a Deployment gets another image

	line int
	over bool // it is the end of the outage
}

type outage struct {
	Zone string   `yaml:"zone"`
	For  duration `yaml:"for"`
}

type traffic struct {
	Deployment string   `yaml:"deployment"` // namespace/name
	CPU        quantity `yaml:"cpu"`        // the final usage of all its pods together
	Over       duration `yaml:"over"`       // the duration of the change from the previous usage
}

type rollout struct {
	Deployment string `yaml:"deployment"`
	Image      string `yaml:"image"`
}

// title returns a short description of the event, for the picture.
func (e *event) title() string {
	switch {
	case e.Join > 0:
		return fmt.Sprintf("%d nodes join", e.Join)
	case e.Die > 0:
		return fmt.Sprintf("%d nodes die", e.Die)
	case e.over:
		return "zone " + e.Outage.Zone + " is back"
	case e.Outage != nil:
		return "zone " + e.Outage.Zone + " is out"
	case e.Traffic != nil:
		return "traffic of " + base(e.Traffic.Deployment)
	}
	return "rollout of " + base(e.Rollout.Deployment)
}

// deployment returns the Deployment that the event affects, if any.
func (e *event) deployment() string {
	switch {
	case e.Traffic != nil:
		return e.Traffic.Deployment
	case e.Rollout != nil:
		return e.Rollout.Deployment
	}
	return ""
}

func base(deployment string) string { return deployment[strings.Index(deployment, "/")+1:] }

type duration struct{ time.Duration }

func (d *duration) UnmarshalYAML(n *yaml.Node) error {
	var err error
	if d.Duration, err = time.ParseDuration(n.Value); err != nil || d.Duration < 0 {
		return at(n.Line, "%q is no time: want one such as 90m or 1h30m", n.Value)
	}
	return nil
}

type quantity struct{ resource.Quantity }

func (q *quantity) UnmarshalYAML(n *yaml.Node) error {
	var err error
	if q.Quantity, err = resource.ParseQuantity(n.Value); err != nil || q.Sign() <= 0 {
		return at(n.Line, "%q is no amount: want one such as 32, 500m or 64Gi", n.Value)
	}
	return nil
}

func (e *event) UnmarshalYAML(n *yaml.Node) error {
	type plain event
	if err := known(n, reflect.TypeFor[event]()); err != nil {
		return err
	}
	if err := n.Decode((*plain)(e)); err != nil {
		return err
	}
	e.line = n.Line
	var what []string
	for i := 0; i < len(n.Content); i += 2 {
		if key := n.Content[i].Value; key != "at" {
			what = append(what, key)
		}
	}
	if len(what) != 1 {
		return at(n.Line, "an event has at and one of join, die, outage, traffic and rollout; this one has %q", what)
	}
	if len(n.Content) == 2 {
		return at(n.Line, "the event has no at: want when it happens, such as at: 30m")
	}
	if count := e.Join + e.Die; count < 1 && (what[0] == "join" || what[0] == "die") {
		return at(n.Line, "%s is %d: want how many nodes, 1 or more", what[0], count)
	}
	return nil
}

// place is an error with its line in the file.
type place struct {
	line int
	text string
}

func (p *place) Error() string { return p.text }

func at(line int, format string, args ...any) error {
	return &place{line, fmt.Sprintf(format, args...)}
}

// known recursively checks for unknown fields.
func known(n *yaml.Node, t reflect.Type) error {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if n.Kind == yaml.SequenceNode {
		for _, item := range n.Content {
			if err := known(item, t); err != nil {
				return err
			}
		}
		return nil
	}
	fields := map[string]reflect.Type{}
	var names []string
	if t.Kind() == reflect.Struct {
		for i := range t.NumField() {
			if name := t.Field(i).Tag.Get("yaml"); name != "" {
				fields[name], names = t.Field(i).Type, append(names, name)
			}
		}
	}
	if n.Kind == yaml.ScalarNode && n.Style == 0 && strings.IndexAny(n.Value, "“„‘") == 0 {
		return at(n.Line, `%s has typographic quotes: want " or '`, n.Value)
	}
	if t.Kind() == reflect.Int && n.Kind == yaml.ScalarNode && n.ShortTag() != "!!int" {
		return at(n.Line, "%q is not a whole number", n.Value)
	}
	if len(names) == 0 {
		return nil // a scalar value
	}
	if n.Kind != yaml.MappingNode {
		return at(n.Line, "got %q, want a mapping with these fields: %s", n.Value, strings.Join(names, ", "))
	}
	for i := 0; i < len(n.Content); i += 2 {
		key := n.Content[i]
		field, ok := fields[key.Value]
		if !ok {
			return at(key.Line, "there is no field %q: want one of %s", key.Value, strings.Join(names, ", "))
		}
		if err := known(n.Content[i+1], field); err != nil {
			return err
		}
	}
	return nil
}

// read reads a scenario. An error names the position in the file, and what is expected there.
func read(file string) (*scenario, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	s, err := parse(data)
	if p, ok := errors.AsType[*place](err); ok {
		return nil, fmt.Errorf("%s:%d: %s", file, p.line, p.text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	s.file = file
	return s, nil
}

func parse(data []byte) (*scenario, error) {
	var root yaml.Node
	documents := yaml.NewDecoder(bytes.NewReader(data))
	if err := documents.Decode(&root); errors.Is(err, io.EOF) {
		return nil, at(1, "the scenario is empty: want duration, manifests, nodes and events")
	} else if err != nil {
		return nil, err
	}
	for {
		var next yaml.Node
		err := documents.Decode(&next)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if next.Content[0].ShortTag() != "!!null" {
			return nil, at(next.Line, "a second document begins here: want one scenario in a file")
		}
	}
	top := root.Content[0]
	if err := known(top, reflect.TypeFor[scenario]()); err != nil {
		return nil, err
	}
	s := &scenario{}
	if err := top.Decode(s); err != nil {
		return nil, err
	}
	return s, s.check(top)
}

func (s *scenario) check(top *yaml.Node) error {
	line := func(field string) int {
		for i := 0; i < len(top.Content); i += 2 {
			if top.Content[i].Value == field {
				return top.Content[i].Line
			}
		}
		return top.Line
	}
	switch {
	case s.Duration.Duration < time.Minute:
		return at(line("duration"), "duration is %v: want a minute or more, such as 24h", s.Duration)
	case s.Nodes.Count < 1:
		return at(line("nodes"), "nodes.count is %d: want how many nodes there are at first", s.Nodes.Count)
	case s.Nodes.CPU.IsZero() || s.Nodes.Memory.IsZero():
		return at(line("nodes"), "nodes has no cpu or no memory: want what each node has, such as cpu: 32 and memory: 128Gi")
	case len(s.Manifests) == 0 && s.Teams.Count == 0:
		return at(line("manifests"), "manifests is empty: want the files that define the workloads")
	case s.Teams.Count < 0 || (s.Teams.Count == 0) != (s.Teams.Manifest == ""):
		return at(line("teams"), "teams.count is %d and teams.manifest is %q: want both the number of teams and the manifest for each",
			s.Teams.Count, s.Teams.Manifest)
	}
	if len(s.Nodes.Zones) == 0 {
		s.Nodes.Zones = []string{"a"}
	}
	var ends []event
	for _, e := range s.Events {
		if e.Outage != nil && e.At.Duration+e.Outage.For.Duration < s.Duration.Duration {
			e.At.Duration += e.Outage.For.Duration
			e.over = true
			ends = append(ends, e)
		}
	}
	s.Events = slices.Concat(ends, s.Events) // an outage may begin when the last one ends
	slices.SortStableFunc(s.Events, func(a, b event) int { return cmp.Compare(a.At.Duration, b.At.Duration) })
	nodes := s.Nodes.Count
	s.most = nodes
	for i := range s.Events {
		e := &s.Events[i]
		switch {
		case e.At.Duration >= s.Duration.Duration:
			return at(e.line, "the event is at %v, and the scenario ends at %v", e.At, s.Duration)
		case e.Die > nodes:
			return at(e.line, "die is %d, and there are %d nodes at %v: want no more than these", e.Die, nodes, e.At)
		case e.Outage != nil && !slices.Contains(s.Nodes.Zones, e.Outage.Zone):
			return at(e.line, "there is no zone %q: want one of %s", e.Outage.Zone, strings.Join(s.Nodes.Zones, ", "))
		case e.Outage != nil && e.Outage.For.Duration == 0:
			return at(e.line, "the outage has no duration: add one, such as for: 40m")
		case e.Traffic != nil && e.Traffic.CPU.IsZero():
			return at(e.line, "the traffic has no cpu: want the number of CPUs that it uses")
		case e.Rollout != nil && e.Rollout.Image == "":
			return at(e.line, "the rollout has no image: want the new one")
		}
		namespace, name, ok := strings.Cut(e.deployment(), "/")
		isMalformed := !ok || namespace == "" || name == ""
		if (e.Traffic != nil || e.Rollout != nil) && isMalformed {
			return at(e.line, "deployment is %q: want namespace/name", e.deployment())
		}
		nodes += e.Join - e.Die
		s.most = max(s.most, nodes)
	}
	return nil
}

// manifests reads the files that the scenario names. The teams' manifest is last.
func (s *scenario) manifests() ([][]byte, error) {
	files := s.Manifests
	if s.Teams.Count > 0 {
		files = append(slices.Clone(files), s.Teams.Manifest)
	}
	var out [][]byte
	for _, name := range files {
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(s.file), name)
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("%s: manifests: %w", s.file, err)
		}
		out = append(out, data)
	}
	return out, nil
}
