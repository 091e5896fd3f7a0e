package dashboard

import (
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"
)

func FuzzMarshalYAML(f *testing.F) {
	for _, text := range []string{"😀", `\U0001F600`, "\uE000😀\uE001𠀋", "a: 😀\n\tb", "\U000E0001"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		value := map[string]string{"key": text}
		plain, err := yaml.Marshal(value)
		if err != nil {
			return
		}
		readable, err := marshalYAML(value)
		require.NoError(t, err)

		var want, got any
		require.NoError(t, yaml.Unmarshal(plain, &want))
		require.NoError(t, yaml.Unmarshal([]byte(readable), &got))
		require.Equal(t, want, got)
	})
}
