package unknownfields

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The model is a program that has the whole Go type: it changes wideNode, and the program under test sees the same change in narrowNode.
type (
	narrowNode struct {
		ID      int                   `json:"id"`
		N       int                   `json:"n,omitempty"`
		Pointer *narrowNode           `json:"pointer,omitempty"`
		Map     map[string]narrowNode `json:"map,omitempty"`
		Keyed   []narrowNode          `json:"keyed,omitempty" listMapKeys:"id"`
		Plain   []narrowNode          `json:"plain,omitempty"`
	}
	wideNode struct {
		Unknown uint64              `json:"unknown,omitempty"`
		Plain   []wideNode          `json:"plain,omitempty"`
		Keyed   []wideNode          `json:"keyed,omitempty"`
		Map     map[string]wideNode `json:"map,omitempty"`
		Pointer *wideNode           `json:"pointer,omitempty"`
		N       int                 `json:"n,omitempty"`
		ID      int                 `json:"id"`
	}
)

type model struct {
	random *rand.Rand
	ids    int
}

func (m *model) generate(depth int) wideNode {
	m.ids++
	n := wideNode{ID: m.ids, N: m.random.IntN(2), Unknown: m.random.Uint64(), Map: map[string]wideNode{}}
	for range m.random.IntN(3*depth + 1) {
		switch child := m.generate(depth - 1); m.random.IntN(6) {
		case 0:
			n.Pointer = &child
		case 1:
			n.Map[strconv.Itoa(child.ID)] = child
		case 2, 3:
			n.Keyed = append(n.Keyed, child)
		default:
			n.Plain = append(n.Plain, child)
		}
	}
	return n
}

func (m *model) sometimes() bool { return m.random.IntN(5) == 0 }

func (m *model) change(t *testing.T, n wideNode) wideNode {
	if m.sometimes() {
		return n
	}
	if m.sometimes() {
		n.N = m.random.IntN(3)
	}
	switch {
	case n.Pointer != nil && m.sometimes():
		n.Pointer = nil
	case n.Pointer != nil:
		n.Pointer = new(m.change(t, *n.Pointer))
	case m.sometimes():
		n.Pointer = new(withoutUnknown(t, m.generate(1)))
	}
	n.Map = maps.Clone(n.Map)
	for _, key := range slices.Sorted(maps.Keys(n.Map)) {
		n.Map[key] = m.change(t, n.Map[key])
		if m.sometimes() {
			delete(n.Map, key)
		}
	}
	n.Keyed, n.Plain = m.changeList(t, n.Keyed, true), m.changeList(t, n.Plain, false)
	return n
}

func (m *model) changeList(t *testing.T, items []wideNode, keyed bool) (out []wideNode) {
	for _, old := range items {
		item := m.change(t, old)
		if !keyed && encode(t, withoutUnknown(t, item)) != encode(t, withoutUnknown(t, old)) {
			item = withoutUnknown(t, item)
		}
		if !m.sometimes() {
			out = append(out, item)
		}
	}
	if m.sometimes() {
		out = append(out, withoutUnknown(t, m.generate(1)))
	}
	if m.sometimes() {
		m.random.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	}
	return out
}

func encode(t *testing.T, value any) string {
	data, err := json.Marshal(value)
	require.NoError(t, err)
	return string(data)
}

func convert[To any](t *testing.T, from any) (to To) {
	require.NoError(t, json.Unmarshal([]byte(encode(t, from)), &to))
	return to
}

func withoutUnknown(t *testing.T, n wideNode) wideNode {
	return convert[wideNode](t, convert[narrowNode](t, n))
}

func FuzzMergeAgainstModel(f *testing.F) {
	for seed := range uint64(200) {
		f.Add(seed)
	}
	nodes := kind.Must(kind.Define[narrowNode, struct{}]("example.com/v1", "Node"))
	f.Fuzz(func(t *testing.T, seed uint64) {
		m := model{random: rand.New(rand.NewPCG(seed, 0))}
		stored := m.generate(3)
		want := m.change(t, stored)

		old, obj := nodes.New(), nodes.New()
		old.Spec, obj.Spec = convert[narrowNode](t, stored), convert[narrowNode](t, want)
		var original Original
		original.Record([]byte(`{"spec":`+encode(t, stored)+`}`), old)
		got, err := original.Merge(nodes.Kind(), obj)
		require.NoError(t, err)
		require.Equal(t, exactly(t, `{"spec":`+encode(t, want)+`}`), exactly(t, string(got)))
	})
}
