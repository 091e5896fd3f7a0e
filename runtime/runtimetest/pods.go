package runtimetest

import (
	"cmp"
	"maps"
	"slices"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// pods holds the sandboxes and containers of a runtime. The cost of a query about one pod does not depend on the number of others.
type pods struct {
	sandboxes  map[string]*sandbox
	containers map[string]*container
	known      map[identity]*sandbox
	labelled   map[label]map[*sandbox]struct{}
	wearing    map[label]map[*container]struct{}
}

type label struct{ key, value string }

// identity is the unique key of a sandbox.
type identity struct {
	namespace, name, uid string
	attempt              uint32
}

func identityOf(m *runtimeapi.PodSandboxMetadata) identity {
	return identity{m.GetNamespace(), m.GetName(), m.GetUid(), m.GetAttempt()}
}

func noPods() pods {
	return pods{
		sandboxes: map[string]*sandbox{}, containers: map[string]*container{}, known: map[identity]*sandbox{},
		labelled: map[label]map[*sandbox]struct{}{}, wearing: map[label]map[*container]struct{}{},
	}
}

func (p *pods) addSandbox(s *sandbox) {
	p.sandboxes[s.id] = s
	p.known[identityOf(s.config.Metadata)] = s
	enlist(p.labelled, s, s.config.Labels)
}

// removeSandbox forgets a sandbox. Its containers have been removed.
func (p *pods) removeSandbox(s *sandbox) {
	delete(p.sandboxes, s.id)
	delete(p.known, identityOf(s.config.Metadata))
	dismiss(p.labelled, s, s.config.Labels)
}

func (p *pods) addContainer(c *container) {
	p.containers[c.id] = c
	if c.sandbox.containers == nil {
		c.sandbox.containers = map[*container]struct{}{}
	}
	c.sandbox.containers[c] = struct{}{}
	enlist(p.wearing, c, c.config.Labels)
}

func (p *pods) removeContainer(c *container) {
	delete(p.containers, c.id)
	delete(c.sandbox.containers, c)
	dismiss(p.wearing, c, c.config.Labels)
}

// of returns a sandbox's containers in order of creation.
func (p *pods) of(s *sandbox) []*container {
	if s == nil {
		return nil
	}
	return slices.SortedFunc(maps.Keys(s.containers), func(a, b *container) int { return cmp.Compare(a.seq, b.seq) })
}

func enlist[T comparable](by map[label]map[T]struct{}, x T, labels map[string]string) {
	for key, value := range labels {
		l := label{key, value}
		if by[l] == nil {
			by[l] = map[T]struct{}{}
		}
		by[l][x] = struct{}{}
	}
}

func dismiss[T comparable](by map[label]map[T]struct{}, x T, labels map[string]string) {
	for key, value := range labels {
		l := label{key, value}
		if delete(by[l], x); len(by[l]) == 0 {
			delete(by, l)
		}
	}
}

// candidates returns everything that a selector may select.
func candidates[T comparable](all map[string]T, by map[label]map[T]struct{}, selector map[string]string) []T {
	for key, value := range selector {
		return slices.Collect(maps.Keys(by[label{key, value}]))
	}
	return slices.Collect(maps.Values(all))
}
