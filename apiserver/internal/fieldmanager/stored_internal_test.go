package fieldmanager

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	smdschema "sigs.k8s.io/structured-merge-diff/v6/schema"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
)

var write = flag.Bool("write", false, "write the merge types of the built-in kinds anew")

// TestStoredTypes compares the merge types that are stored with those that the schemas give.
func TestStoredTypes(t *testing.T) {
	kinds, err := kind.NewSet(builtin.Kinds()...)
	require.NoError(t, err)
	converted, err := typesFromSchemas(kinds)
	require.NoError(t, err)
	want := map[string]smdschema.TypeDef{}
	for _, def := range converted {
		sortFields(def.Atom)
		want[def.Name] = def
	}
	if *write {
		require.NoError(t, os.WriteFile("types.bin", writeTypes(t, want), 0o644))
		t.Skip("written: run it again to compare")
	}
	for _, k := range kinds.All() {
		got := storedClosure(openapi.Name(k))
		require.NotEmpty(t, got, "%s: go test ./apiserver/internal/fieldmanager -run TestStoredTypes -args -write", k)
		for _, def := range got {
			require.Equal(t, inJSON(t, want[def.Name]), inJSON(t, def))
		}
	}
}

// inJSON is a type without what it remembers of being used.
func inJSON(t *testing.T, def smdschema.TypeDef) string {
	data, err := json.Marshal(def)
	require.NoError(t, err)
	return string(data)
}

// sortFields puts fields in order, which schemas are converted without.
func sortFields(a smdschema.Atom) {
	if a.List != nil {
		sortFields(a.List.ElementType.Inlined)
	}
	if a.Map != nil {
		sortFields(a.Map.ElementType.Inlined)
		slices.SortFunc(a.Map.Fields, func(a, b smdschema.StructField) int { return strings.Compare(a.Name, b.Name) })
		for _, f := range a.Map.Fields {
			sortFields(f.Type.Inlined)
		}
	}
}

// writeTypes makes the form that typeReader reads.
func writeTypes(t *testing.T, types map[string]smdschema.TypeDef) []byte {
	w := typeWriter{t: t, at: map[string]int{}}
	var index []byte
	for _, name := range slices.Sorted(maps.Keys(types)) {
		w.out = nil
		w.atom(types[name].Atom, 0)
		body := w.out
		w.out = nil
		w.text(name)
		index = append(binary.AppendUvarint(append(index, w.out...), uint64(len(body))), body...)
	}
	out := binary.AppendUvarint(nil, uint64(len(w.strings)))
	for _, s := range w.strings {
		out = append(binary.AppendUvarint(out, uint64(len(s))), s...)
	}
	return append(binary.AppendUvarint(out, uint64(len(types))), index...)
}

type typeWriter struct {
	t       *testing.T
	out     []byte
	strings []string
	at      map[string]int
}

func (w *typeWriter) number(n int) { w.out = binary.AppendUvarint(w.out, uint64(n)) }

func (w *typeWriter) text(s string) {
	i, ok := w.at[s]
	if !ok {
		i = len(w.strings)
		w.at[s], w.strings = i, append(w.strings, s)
	}
	w.number(i)
}

// atom writes the flags, with those that the caller adds, what prefix writes, and the atom.
func (w *typeWriter) atom(a smdschema.Atom, flags int, prefix ...string) {
	for flag, has := range map[int]bool{isScalar: a.Scalar != nil, isList: a.List != nil, isMap: a.Map != nil} {
		if has {
			flags |= flag
		}
	}
	w.number(flags)
	for _, s := range prefix {
		w.text(s)
	}
	if a.Scalar != nil {
		w.text(string(*a.Scalar))
	}
	if a.List != nil {
		w.ref(a.List.ElementType)
		w.text(string(a.List.ElementRelationship))
		w.number(len(a.List.Keys))
		for _, key := range a.List.Keys {
			w.text(key)
		}
	}
	if a.Map != nil {
		require.Empty(w.t, a.Map.Unions)
		w.ref(a.Map.ElementType)
		w.text(string(a.Map.ElementRelationship))
		w.number(len(a.Map.Fields))
		for i := range a.Map.Fields {
			f := &a.Map.Fields[i]
			w.text(f.Name)
			w.ref(f.Type)
			value := []byte{}
			if f.Default != nil {
				var err error
				value, err = json.Marshal(f.Default)
				require.NoError(w.t, err)
			}
			w.text(string(value))
		}
	}
}

func (w *typeWriter) ref(r smdschema.TypeRef) {
	flags := 0
	var prefix []string
	if r.Nullable {
		flags |= isNullable
	}
	if r.NamedType != nil {
		flags |= isNamed
		prefix = append(prefix, *r.NamedType)
	}
	if r.ElementRelationship != nil {
		flags |= isRelated
		prefix = append(prefix, string(*r.ElementRelationship))
	}
	w.atom(r.Inlined, flags, prefix...)
}
