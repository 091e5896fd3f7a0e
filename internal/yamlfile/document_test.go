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
