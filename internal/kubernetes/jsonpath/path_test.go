package jsonpath_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/kubernetes/jsonpath"
)

func TestPaths(t *testing.T) {
	object := map[string]any{"a": map[string]any{"b.c": "dotted", "l": []any{
		map[string]any{"type": "Ready", "status": "True", "n": int64(1)}, map[string]any{"type": "Other", "status": "False", "n": int64(5)},
	}}}
	for path, want := range map[string]any{
		`.a.l[0].status`: "True", `.a.l[-1].status`: "False", `.a.l[?(@.type=="Ready")].status`: "True", `.a.l[?(@.n > 2)].type`: "Other",
		`.a.l[?(@.type!='Ready')].n`: int64(5), `.a['b.c']`: nil, `.a['b\.c']`: "dotted", `.a.b\.c`: "dotted", `.a.l[*].type`: "Ready",
		`.a.l[1,0].type`: "Other", `.a.l[1::2].n`: int64(5), `.a.l[?(@.type<"P")].n`: int64(5), `.a.l[?(@.n > 0.5)].n`: nil, `.a.l[0,2].n`: nil,
		`.a.l[?(@.nope)].n`: nil, `..type`: "Ready", `.a..n`: int64(1), `.x.y`: nil, `.a.l[0].n} text {.x`: int64(1),
	} {
		p, err := jsonpath.Parse(path)
		require.NoError(t, err, path)
		found := p.Find(object)
		if want == nil {
			require.Empty(t, found, path)
			continue
		}
		require.NotEmpty(t, found, path)
		require.Equal(t, want, found[0], path)
	}
	for _, bad := range []string{".a[", ".a[?(x]", "..a..b", ".a['.']['.']", ".a['x]", ".a[x]", `.a["x"]`, ".a[?(@.x==)]", `.a\`, ".a}{[", ".a" + strings.Repeat("[0,0]", 9), strings.Repeat(".a", 1000)} {
		_, err := jsonpath.Parse(bad)
		require.Error(t, err, bad)
	}
}

func TestCheckHasNoLimits(t *testing.T) {
	_, err := jsonpath.Parse("..a..b")
	require.ErrorIs(t, err, jsonpath.ErrLimit)
	require.NoError(t, jsonpath.Check("..a..b"))
	require.EqualError(t, jsonpath.Check("..a..b["), "unterminated array")
}

func FuzzParse(f *testing.F) {
	f.Add(`.a.l[?(@.type=="Ready")].status`)
	f.Add(`['x'][0][*]`)
	f.Fuzz(func(t *testing.T, text string) {
		p, err := jsonpath.Parse(text)
		if err == nil {
			p.Find(map[string]any{"a": []any{map[string]any{"type": "Ready"}, int64(1)}})
		}
	})
}
