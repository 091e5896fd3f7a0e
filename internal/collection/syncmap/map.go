package syncmap

import (
	"sync"
	"sync/atomic"
)

// Map behaves as a [sync.Map]. The zero value is empty. It must not be copied after its first use.
type Map struct {
	_     [0]sync.Mutex // makes go vet report copies
	inner atomic.Value  // a *sync.Map, from the first use on
}

// Load calls [sync.Map.Load].
func (m *Map) Load(key any) (value any, ok bool) { return inner(m).Load(key) }

// Store calls [sync.Map.Store].
func (m *Map) Store(key, value any) { inner(m).Store(key, value) }

// LoadOrStore calls [sync.Map.LoadOrStore].
func (m *Map) LoadOrStore(key, value any) (actual any, loaded bool) {
	return inner(m).LoadOrStore(key, value)
}

// LoadAndDelete calls [sync.Map.LoadAndDelete].
func (m *Map) LoadAndDelete(key any) (value any, loaded bool) { return inner(m).LoadAndDelete(key) }

// Swap calls [sync.Map.Swap].
func (m *Map) Swap(key, value any) (previous any, loaded bool) { return inner(m).Swap(key, value) }

// Delete calls [sync.Map.Delete].
func (m *Map) Delete(key any) { inner(m).Delete(key) }

// Range calls [sync.Map.Range].
func (m *Map) Range(visit func(key, value any) bool) { inner(m).Range(visit) }

// inner is not a method, because its signature would then expose the type.
func inner(m *Map) *sync.Map {
	if existing, ok := m.inner.Load().(*sync.Map); ok {
		return existing
	}
	m.inner.CompareAndSwap(nil, new(sync.Map))
	return m.inner.Load().(*sync.Map)
}
