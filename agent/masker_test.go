package agent

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// maskNaively masks a whole text.
func maskNaively(text string, secrets []string) string {
	hidden := make([]bool, len(text))
	for i := range len(text) {
		for _, secret := range secrets {
			for j := 0; j < len(secret) && strings.HasPrefix(text[i:], secret); j++ {
				hidden[i+j] = true
			}
		}
	}
	var out strings.Builder
	for i := range len(text) {
		if !hidden[i] {
			out.WriteByte(text[i])
		} else if i == 0 || !hidden[i-1] {
			out.WriteString(maskText)
		}
	}
	return out.String()
}

func TestMaskerAgreesWithAModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func(length int) string {
		letters := make([]byte, length)
		for i := range letters {
			letters[i] = "aab"[random.IntN(3)] // so that secrets overlap
		}
		return string(letters)
	}
	masked := 0
	for range 2000 {
		secrets := []string{word(8), word(9), word(8 + random.IntN(10))}
		secrets = append(secrets, secrets[0]+word(3), word(2)+secrets[1]+word(2))
		var m, flushed masker
		for _, secret := range secrets {
			m.add(secret)
			flushed.add(secret)
		}
		text := word(random.IntN(40)) + secrets[random.IntN(len(secrets))][random.IntN(2):] + word(random.IntN(40))
		var got, hurried []byte
		for rest := []byte(text); len(rest) > 0; {
			n := 1 + random.IntN(min(len(rest), 12))
			got = append(got, m.write(rest[:n])...)
			hurried = append(hurried, flushed.write(rest[:n])...)
			hurried = append(hurried, flushed.flush()...)
			rest = rest[n:]
		}
		want := maskNaively(text, secrets)
		require.Equal(t, want, string(append(got, m.flush()...)), "%s without %s", text, secrets)
		for _, secret := range secrets {
			require.NotContains(t, string(hurried), secret)
		}
		masked += strings.Count(want, maskText)
	}
	require.Greater(t, masked, 1000)
}
