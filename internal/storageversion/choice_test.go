package storageversion

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		name, stored, other string // other has the versions of the member b, and is empty if that is silent
		want, awaited       string
	}{
		{"the same release", "v1", "v3 v2 v1", "v3", ""},
		{"reads it, but stores another", "v1", "v2 v1 v3", "v3", "b"},
		{"behind", "v1", "v2 v1", "v1", "b"},
		{"behind, with several stored", "v2 v2alpha1 v1", "v2 v2alpha1 v1", "v2", "b"},
		{"behind, without objects", "", "v2 v1", "v2", "b"},
		{"behind, and stores what is dropped here", "", "v1beta1 v2", "v2", "b"},
		{"rolled back after the switch", "v3 v1", "v1", "v3", "b"},
		{"nothing in common", "", "v1beta1", "v3", "b"},
		{"silent", "v2", "", "v2", "b"},
		{"silent, without objects", "", "", "v1", "b"},
		{"silent, after the switch", "v1 v3", "", "v3", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := State{
				Declared: "v3", Writable: []string{"v2", "v1", "v2alpha1"}, Stored: strings.Fields(c.stored),
				Others: []Member{
					{Name: "a", Versions: []string{"v3", "v2", "v2alpha1", "v1"}},
					{Name: "b", Versions: strings.Fields(c.other)},
				},
			}
			version, member := s.Choose()
			require.Equal(t, c.want, version)
			require.Equal(t, version != s.Declared, member == "b")
			require.Equal(t, c.awaited, s.Awaited())
		})
	}
}

func TestLoss(t *testing.T) {
	for _, c := range []struct{ written, read, want string }{
		{`{"spec":{"a":[1,{"b":2}]}}`, `{"spec":{"a":[1,{"b":2}]}}`, ""},
		{`{"spec":{"a":[1,{"b":2}]}}`, `{"spec":{"a":[1,{"b":3}]}}`, "spec.a[1].b"},
		{`{"spec":{"a":[1]}}`, `{"spec":{"a":[]}}`, "spec.a"},
		{`{"spec":{"a":[]}}`, `{"spec":{"a":null}}`, ""},
		{`{"spec":{"a":{}}}`, `{"spec":{}}`, "spec.a"},
		{`{"status":{}}`, `{"status":{"a":1}}`, "status.a"},
		{`{"metadata":{}}`, `{"metadata":{"annotations":{"kept":"1"}}}`, ""},
		{`{"metadata":{"labels":{"a":""}}}`, `{"metadata":{}}`, "metadata.labels[a]"},
	} {
		var written, read map[string]any
		require.NoError(t, json.Unmarshal([]byte(c.written), &written))
		require.NoError(t, json.Unmarshal([]byte(c.read), &read))
		got := ""
		if lost := Loss(written, read); lost != nil {
			got = lost.String()
		}
		require.Equal(t, c.want, got, "%s, read as %s", c.written, c.read)
	}
}
