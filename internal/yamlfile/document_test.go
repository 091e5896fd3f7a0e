package yamlfile_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

func TestAKeyOverridesAMergedOne(t *testing.T) {
	d := yamlfile.Document{Text: []byte("base: &base {a: 1, b: 2}\nown: {<<: *base, a: 3}\n"), Line: 1}
	data, err := d.JSON()
	require.NoError(t, err)
	require.JSONEq(t, `{"base": {"a": 1, "b": 2}, "own": {"a": 3, "b": 2}}`, string(data))

	d.Text = []byte("base: &base {a: 1}\nown: {<<: *base, b: 3, b: 4}\n")
	_, err = d.JSON()
	require.ErrorContains(t, err, `key "b" already set`)
}

func TestAMergedKeyNeverReplacesAnEarlierOne(t *testing.T) {
	for _, merged := range []string{"*base", "[{c: 1}, *base]", "{<<: *base}"} {
		d := yamlfile.Document{Text: []byte("base: &base {a: 1, b: 2}\nown: [{a: 3, <<: " + merged + "}]\n"), Line: 1}
		_, err := d.JSON()
		require.ErrorContains(t, err, `key "a" already set`, merged)
	}

	d := yamlfile.Document{Text: []byte("base: &base {a: 1}\nown: {b: 2, <<: *base, a: 3}\n"), Line: 1}
	data, err := d.JSON()
	require.NoError(t, err)
	require.JSONEq(t, `{"base": {"a": 1}, "own": {"a": 3, "b": 2}}`, string(data))
}

func TestPlaceholdersAndCommentsAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"a: 1\nname: {{name}}\n":                   "line 2 has a template's",
		"a:\n- {b: {{ .Values.b }}}\n":             "line 2 has a template's",
		"// about it\n{\"a\": 1}\n":                "line 1 has a comment",
		"{\n\"a\": \"//\",\n\"b\": true // c\n}\n": "line 3 has a comment",
		"{\"a\": [1, /* 2, */ 3]}\n":               "line 1 has a comment",
		"a: '{{b}}'\nc: [//d, e // f]\n":           "",
		"{\"a\": http://b, \"c\": '//'} # //\n":    "",
	} {
		_, jsonErr := (&yamlfile.Document{Text: []byte(text), Line: 1}).JSON()
		_, parseErr := yamlfile.Parse([]byte(text))
		for _, err := range []error{jsonErr, parseErr} {
			if want == "" {
				require.NoError(t, err, text)
			} else {
				require.ErrorContains(t, err, want, text)
			}
		}
	}
}
