package unknownfields

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

type (
	part struct {
		Name string `json:"name,omitempty"`
		Zone string `json:"zone,omitempty"`
		N    int    `json:"n,omitempty"`
	}
	limits struct {
		Low  int `json:"low"`
		High int `json:"high"`
	}
	Embedded struct {
		Inner []part `json:"inner,omitempty" patchMergeKey:"name"`
	}
	customCondition struct {
		Type   string `json:"type"`
		Status string `json:"status"`
	}
	spec struct {
		*Embedded  `json:",inline"`
		Size       int                `json:"size"`
		On         bool               `json:"on,omitempty"`
		Large      uint64             `json:"large,omitempty"`
		Pointer    *part              `json:"pointer,omitempty"`
		Value      limits             `json:"value"`
		Omitted    limits             `json:"omitted,omitzero"`
		Map        map[string]part    `json:"map,omitempty"`
		Numbered   map[int]int        `json:"numbered,omitempty"`
		Plain      []part             `json:"plain,omitempty"`
		Keyed      []*part            `json:"keyed,omitempty" listMapKeys:"name,zone"`
		Array      [1]part            `json:"array,omitzero"`
		Conditions []customCondition  `json:"conditions,omitempty"`
		Checks     []metav1.Condition `json:"checks,omitempty"`
		Memory     *resource.Quantity `json:"memory,omitempty"`
		At         metav1.Time        `json:"at,omitzero"`
		Raw        json.RawMessage    `json:"raw,omitempty"`
		Renamed    *renamed           `json:"renamed,omitempty"`
	}
	thing = kind.Object[spec, struct{}]
)

// renamed also reads its value from a former name, which takes precedence.
type renamed struct {
	N int `json:"n"`
}

func (r *renamed) UnmarshalJSON(data []byte) error {
	var both struct{ N, Former int }
	err := json.Unmarshal(data, &both)
	if r.N = both.N; both.Former != 0 {
		r.N = both.Former
	}
	return err
}

var things = kind.Must(kind.Define[spec, struct{}]("example.com/v1", "Thing"))

// changed returns what an update sends after a change of the Go value of a stored document.
func changed(t *testing.T, stored string, change func(*spec)) []byte {
	old, err := things.Kind().DecodeJSON([]byte(stored), false)
	require.NoError(t, err)
	var original Original
	original.Record([]byte(stored), old)
	obj := things.Copy(old.(*thing))
	change(&obj.Spec)
	merged, err := original.Merge(things.Kind(), obj)
	require.NoError(t, err)
	return merged
}

// exactly decodes JSON without rounding its numbers.
func exactly(t *testing.T, data string) (value any) {
	require.True(t, json.Valid([]byte(data)), data)
	decoder := json.NewDecoder(strings.NewReader(data))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&value))
	return value
}

func TestMerge(t *testing.T) {
	for name, tc := range map[string]struct {
		stored string
		change func(*spec)
		want   string
	}{
		"unchanged values stay as they are stored": {
			stored: `{"on":false,"plain":[],"pointer":null,"memory":"1024Mi","at":"2026-01-01T01:00:00.5+01:00","x":18446744073709551617}`,
			change: func(s *spec) { s.Large = 1<<64 - 1 },
			want: `{"on":false,"plain":[],"pointer":null,"memory":"1024Mi","at":"2026-01-01T01:00:00.5+01:00","x":18446744073709551617,` +
				`"large":18446744073709551615}`,
		},
		"zero values": {
			stored: `{"size":1,"on":true,"at":"2026-01-01T00:00:00Z","Size":3}`,
			change: func(s *spec) { s.Size, s.On, s.At = 0, false, metav1.Time{} },
			want:   `{"size":0,"Size":3}`,
		},
		"white space and escapes": {
			stored: "{ \"map\" : { \"<\\\"\" : { \"x\" : \"\\\\\" , \"y\" : \"},:\\\"\" } } ,\n \"plain\" : [ ] }",
			change: func(s *spec) { s.Map[`<"`], s.Plain = part{N: 1}, []part{{}} },
			want:   `{"map":{"<\"":{"n":1,"x":"\\","y":"},:\""}},"plain":[{}]}`,
		},
		"nested structs": {
			stored: `{"pointer":{"x":1},"value":{"x":2}}`,
			change: func(s *spec) { s.Pointer.N, s.Value.Low = 1, 1 },
			want:   `{"pointer":{"n":1,"x":1},"value":{"low":1,"x":2}}`,
		},
		"a new struct is whole": {
			stored: `{"x":1}`,
			change: func(s *spec) { s.Value.Low = 1 },
			want:   `{"x":1,"value":{"low":1,"high":0}}`,
		},
		"removed subtrees": {
			stored: `{"pointer":{"x":1},"plain":[{"x":1}],"map":{"a":{"x":1},"b":{"x":2}}}`,
			change: func(s *spec) { s.Pointer, s.Plain, s.Map = nil, nil, map[string]part{"b": {N: 1}, "c": {}} },
			want:   `{"map":{"b":{"n":1,"x":2},"c":{}}}`,
		},
		"omitzero: no longer zero": {
			stored: `{"omitted":{"x":1}}`,
			change: func(s *spec) { s.Omitted.Low = 1 },
			want:   `{"omitted":{"low":1,"x":1}}`,
		},
		"omitzero: now zero": {
			stored: `{"omitted":{"low":1,"x":1}}`,
			change: func(s *spec) { s.Omitted.Low = 0 },
			want:   `{"omitted":{"low":0,"x":1}}`,
		},
		"omitzero: nothing left": {
			stored: `{"omitted":{"low":1}}`,
			change: func(s *spec) { s.Omitted.Low = 0 },
			want:   `{}`,
		},
		"keys of a map in another spelling": {
			stored: `{"numbered":{"01":1,"02":2}}`,
			change: func(s *spec) { delete(s.Numbered, 1) },
			want:   `{"numbered":{"2":2}}`,
		},
		"no key: only unchanged items keep fields": {
			stored: `{"plain":[{"name":"a","x":1},{"name":"b","x":2},{"name":"c","x":3}]}`,
			change: func(s *spec) { s.Plain = []part{{Name: "c"}, {Name: "b", N: 1}, {Name: "a"}, {Name: "a"}} },
			want:   `{"plain":[{"name":"c","x":3},{"name":"b","n":1},{"name":"a","x":1},{"name":"a"}]}`,
		},
		"items that differ only in unknown fields": {
			stored: `{"plain":[{"x":1},{"n":1},{"x":2},{"x":3}]}`,
			change: func(s *spec) { s.Plain = s.Plain[1:] },
			want:   `{"plain":[{"n":1},{"x":2},{"x":3}]}`,
		},
		"two keys": {
			stored: `{"keyed":[{"name":"a","x":1},{"name":"a","zone":"z","x":2},{"x":3},{"name":"b","x":4}]}`,
			change: func(s *spec) {
				s.Keyed = []*part{{N: 3}, {Name: "a", Zone: "z", N: 2}, {Name: "a", N: 1}, {Name: "c"}, nil}
			},
			want: `{"keyed":[{"n":3,"x":3},{"name":"a","zone":"z","n":2,"x":2},{"name":"a","n":1,"x":1},{"name":"c"},null]}`,
		},
		"an ambiguous key in an embedded struct": {
			stored: `{"inner":[{"name":"a","n":1,"x":1},{"name":"a","n":2,"x":2},{"name":"b","x":3}]}`,
			change: func(s *spec) { s.Inner = []part{{Name: "a", N: 3}, {Name: "b", N: 1}} },
			want:   `{"inner":[{"name":"a","n":3},{"name":"b","n":1,"x":3}]}`,
		},
		"conditions": {
			stored: `{"conditions":[{"type":"A","x":1},{"type":"B","x":2}],"checks":[{"type":"A","x":3}]}`,
			change: func(s *spec) { s.Conditions, s.Checks[0].Reason = []customCondition{{Type: "B", Status: "True"}}, "R" },
			want:   `{"conditions":[{"type":"B","status":"True","x":2}],"checks":[{"type":"A","reason":"R","x":3}]}`,
		},
		"an array of another length": {
			stored: `{"array":[{"n":1},{"n":2}]}`,
			change: func(s *spec) { s.Array[0].N = 2 },
			want:   `{"array":[{"n":2}]}`,
		},
		"JSON methods": {
			stored: `{"memory":"1024Mi","raw":{"a": 1, "b": 2},"renamed":{"n":1,"x":1}}`,
			change: func(s *spec) { s.Memory, s.Raw, s.Renamed.N = new(resource.MustParse("2Gi")), []byte(`{"b":3}`), 2 },
			want:   `{"memory":"2Gi","raw":{"b":3},"renamed":{"n":2,"x":1}}`,
		},
		"a former name does not undo a change": {
			stored: `{"renamed":{"former":1},"x":1}`,
			change: func(s *spec) { s.Renamed.N = 2 },
			want:   `{"renamed":{"n":2},"x":1}`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			got := changed(t, `{"spec":`+tc.stored+`,"other":1}`+"\n", tc.change)
			require.Equal(t, exactly(t, `{"spec":`+tc.want+`,"other":1}`), exactly(t, string(got)))
		})
	}
}

// Only a part of a placeholder has been decoded.
func TestAValueThatCannotBeDecodedIsKept(t *testing.T) {
	var original Original
	placeholder := things.New()
	placeholder.Spec.Renamed = &renamed{N: 1}
	things.Kind().Stamp(placeholder)
	original.Record([]byte(`{"spec":{"size":"wide","renamed":{"n":1,"former":"wide"}}}`), placeholder)
	obj := things.Copy(placeholder)
	obj.Spec.Renamed.N = 2
	merged, err := original.Merge(things.Kind(), obj)
	require.NoError(t, err)
	require.JSONEq(t, `{"spec":{"size":"wide","renamed":{"n":2,"former":"wide"}}}`, string(merged))
}

func TestIncludeZeros(t *testing.T) {
	const stored = `{"kind":"Thing","apiVersion":"example.com/v1","spec":{"value":{"low":1,"x":1},"conditions":[{"type":"A","x":2}]}}`
	obj, err := things.Kind().DecodeJSON([]byte(stored), false)
	require.NoError(t, err)
	var original Original
	original.Record([]byte(stored), obj)
	require.True(t, original.IncludeZeros(things.Kind(), obj))
	merged, err := original.Merge(things.Kind(), obj)
	require.NoError(t, err)
	const want = `{"size":0,"value":{"low":1,"high":0,"x":1},"conditions":[{"type":"A","status":"","x":2}]}`
	require.JSONEq(t, want, string(lookup(merged, "spec")))
	require.False(t, original.IncludeZeros(things.Kind(), obj))
}

func TestKeysFromManagedFields(t *testing.T) {
	for key, want := range map[string]string{
		`{\"name\":\"a\"}`:         `[{"name":"a","n":1,"id":1}]`,
		`{\"id\":1,\"name\":\"\"}`: `[{"name":"a","n":1,"id":1}]`,
		`{\"id\":1}`:               `[{"name":"a","n":1}]`, // The Go type lacks the key, so only the position would be left.
	} {
		entries := `[{"fieldsV1":{"f:spec":{"f:size":{}}}},{"fieldsV1":{"f:spec":{"f:plain":{".":{},"k:` + key + `":{}}}}}]`
		stored := `{"metadata":{"managedFields":` + entries + `},"spec":{"plain":[{"name":"a","id":1}]}}`
		got := changed(t, stored, func(s *spec) { s.Plain[0].N = 1 })
		require.JSONEq(t, `{"plain":`+want+`}`, string(lookup(got, "spec")), key)
	}
	nested := `{"f:outer":{"k:{\"a\":1}":{".":{}},"k:{\"a\":2}":{"f:inner":{"k:{\"b\":1}":{}}}}}`
	require.Equal(t, []string{"b"}, keysInFieldSet([]byte(nested), []string{"outer", "inner"}))
}

// FuzzMergeOfAnyDocument checks that the Go type reads back the changed value, whatever was stored.
func FuzzMergeOfAnyDocument(f *testing.F) {
	f.Add(`{"spec":{"plain":[{"n":1,"x":[]}],"x":"\\"}}`, `{"plain":[{},{"n":1}],"omitted":{"low":1}}`)
	f.Add(`{"metadata":{"managedFields":[{"fieldsV1":{"f:spec":{"f:plain":{"k:{]}:,":{}}}}}]},"spec":{"plain":[{"x":1}]}}`,
		`{"plain":[{"n":1}]}`)
	f.Fuzz(func(t *testing.T, stored, next string) {
		var want spec
		if json.Unmarshal([]byte(next), &want) != nil || !json.Valid([]byte(stored)) {
			return
		}
		// Servers send no duplicate fields, which decoders merge.
		if _, err := things.Kind().DecodeJSON([]byte(stored), true); err != nil && !onlyUnknownFields(err) {
			return
		}
		want.Raw = nil // it retains the order of its members
		got, err := things.Kind().DecodeJSON(changed(t, stored, func(s *spec) { *s = want }), false)
		require.NoError(t, err)
		wantJSON, err := json.Marshal(&want)
		require.NoError(t, err)
		gotJSON, err := json.Marshal(&got.(*thing).Spec)
		require.NoError(t, err)
		require.JSONEq(t, string(wantJSON), string(gotJSON))
	})
}

func onlyUnknownFields(err error) bool {
	strict, ok := errors.AsType[*kind.StrictError](err)
	return ok && !slices.ContainsFunc(strict.Problems, func(p error) bool { return !strings.HasPrefix(p.Error(), "unknown field") })
}
