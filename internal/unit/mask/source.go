package mask

import "slices"

// The bounds on the values that are still masked after their source has replaced them.
const (
	maxReplaced      = 1000
	maxReplacedBytes = 1 << 20
)

// source is a set of secrets that can keep changing.
type source struct {
	run    string
	first  []string // the first values that run got, which may be in its environment
	recent []string
}

// Update masks the current values of a named source. Of its earlier values, it keeps the recent ones, and the first that the latest run
// got. run is empty for a reader that is not a run.
func (m *Masker) Update(name, run string, values []string) {
	if m.sources == nil {
		m.sources = map[string]*source{}
	}
	s := m.sources[name]
	if s == nil {
		s = &source{first: values}
		m.sources[name] = s
	}
	if run != "" && run != s.run {
		s.run, s.first = run, values
	}
	var added bool
	s.recent, added = Recent(s.recent, values)
	m.stale = m.stale || added
}

// Recent returns the end of history, within fixed bounds, followed by the present values. It reports whether any of those is new.
func Recent[T string | []byte](history, present []T) (recent []T, added bool) {
	known := map[string]bool{} // for each present value, whether history has it
	for _, value := range present {
		known[string(value)] = false
	}
	size := 0
	for _, value := range slices.Backward(history) {
		if _, isPresent := known[string(value)]; isPresent {
			known[string(value)] = true
		} else if size += len(value); size <= maxReplacedBytes && len(recent) < maxReplaced {
			recent = append(recent, value)
		}
	}
	slices.Reverse(recent)
	return append(recent, present...), slices.ContainsFunc(present, func(value T) bool { return !known[string(value)] })
}

// index brings the dictionary up to date. Changes cost nothing until there is output.
func (m *Masker) index() {
	if m.stale {
		m.secrets, m.stale = dictionary{}, false
		for secret := range m.permanent {
			m.addLines(secret, 1)
		}
		for _, s := range m.sources {
			for _, secret := range slices.Concat(s.first, s.recent) {
				m.addLines(secret, minValueBytes)
			}
		}
	}
	m.secrets.index()
}
