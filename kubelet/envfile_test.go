package kubelet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEnvFile(t *testing.T) {
	const text = "# comment\n\n  A='one'\nB='two\nlines' # with a comment\nC=\nD= 'no value'\r\nE='$A \"x\"'\r\nF='last'"
	for key, want := range map[string]string{"A": "one", "B": "two\nlines", "C": "", "D": "", "E": `$A "x"`, "F": "last"} {
		got, err := envFileValue(text, key)
		require.NoError(t, err, key)
		require.Equal(t, want, got, key)
	}
	_, err := envFileValue(text, "lines")
	require.ErrorIs(t, err, errAbsent)
	for text, want := range map[string]string{
		"A='x'\nhidden\n":     "line 2 is no assignment",
		"A='x'\nB = 'hidden'": "line 2 is no assignment",
		"A=hidden":            "line 1 has a value without single quotes",
		"\nA='hidden\n\n":     "line 2 has a value without a closing quote",
		"A='hidden'more":      "line 1 has text after the value",
	} {
		_, err := envFileValue(text, "Z")
		require.ErrorContains(t, err, want, text)
		require.NotContains(t, err.Error(), "hidden")
	}
}

func FuzzEnvFile(f *testing.F) {
	f.Add("A='x'\nB='y\nz' # c\n", "B")
	f.Fuzz(func(t *testing.T, text, key string) {
		if v, err := envFileValue(text, key); err == nil {
			require.Contains(t, text, v)
		}
	})
}
