package mask

import (
	"fmt"
	"math/rand/v2"
	"slices"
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
		secrets := []string{word(8), word(3 + random.IntN(7)), word(8 + random.IntN(10))}
		secrets = append(secrets, secrets[0]+word(3), word(2)+secrets[1]+word(2))
		var m, flushed Masker
		for _, secret := range secrets {
			m.Add(secret)
			flushed.Add(secret)
		}
		text := word(random.IntN(40)) + secrets[random.IntN(len(secrets))][random.IntN(2):] + word(random.IntN(40))
		var got, hurried []byte
		for rest := []byte(text); len(rest) > 0; {
			n := 1 + random.IntN(min(len(rest), 12))
			got = append(got, m.Feed(rest[:n])...)
			hurried = append(hurried, flushed.Feed(rest[:n])...)
			hurried = append(hurried, flushed.Flush()...)
			rest = rest[n:]
		}
		want := maskNaively(text, secrets)
		require.Equal(t, want, string(append(got, m.Flush()...)), "%s without %s", text, secrets)
		require.Equal(t, want, m.Replace(text))
		for _, secret := range secrets {
			require.NotContains(t, string(hurried), secret)
		}
		masked += strings.Count(want, maskText)
	}
	require.Greater(t, masked, 1000)
}

func lines(n int, line func(i int) string) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(line(i) + "\n")
	}
	return text.String()
}

func TestALongSecretIsMaskedAsAWhole(t *testing.T) {
	numbers := lines(1000, func(i int) string { return fmt.Sprint(i) })
	for length := pieceBytes - 2; length < 3*pieceBytes+2; length++ {
		secret := numbers[:length] + "."
		var m Masker
		m.Add(secret)
		var got []byte
		for part := range slices.Chunk([]byte("<"+secret+"> 99"), 7) {
			got = append(got, m.Feed(part)...)
		}
		require.Equal(t, "<***> 99", string(append(got, m.Flush()...)), "%d bytes", len(secret))
	}
}

func TestAQuotedSecretIsMasked(t *testing.T) {
	const secret = `Xy7"kLm9\Qr2`
	var m Masker
	m.Update("login", "run", []string{secret + "\n"})
	require.Equal(t, `*** "***"`, m.Replace(fmt.Sprintf("%s %[1]q", secret)))
}

func TestShortValues(t *testing.T) {
	var m Masker
	m.Add("42\n")
	m.Add(" ")
	m.Update("login", "run", []string{"1234\n", "yes"})
	require.Equal(t, "*** *** yes", m.Replace("42 1234 yes"))
}

func TestARepeatedSecretIsKeptOnce(t *testing.T) {
	var m Masker
	for range 1000 {
		m.Add("first line\nsecond line")
	}
	require.Len(t, slices.Concat(m.secrets.words, m.secrets.added), 5)
}

func TestShortLinesAreMaskedOnlyWithTheRest(t *testing.T) {
	var m Masker
	m.Add("admin\nZm9v123\n")
	m.Add("{\n          key: value\n        }\n")
	require.Equal(t, "***\r\n", m.Replace("admin\r\nZm9v123\r\n"))
	require.Equal(t, "admin        }", m.Replace("admin        }"))
}

// nearMisses returns secrets that almost match at every byte of a run of the letter b.
func nearMisses() map[string]string {
	return map[string]string{
		"many lines":   lines(70_000, func(i int) string { return fmt.Sprintf("bbbbbbbb%05d", i) }),
		"a long line":  strings.Repeat(strings.Repeat("b", pieceBytes-1)+"c", 8000),
		"every length": lines(pieceBytes, func(i int) string { return strings.Repeat("b", i) + "a" }),
		"nested":       lines(pieceBytes, func(i int) string { return "b" + strings.Repeat("a", i) }),
	}
}

// If the work were the product of the secret's and the output's size, this test would run into the timeout.
func TestNearMissesPassThrough(t *testing.T) {
	output := strings.Repeat("b", 1<<20)
	for name, secret := range nearMisses() {
		var m Masker
		m.Add(secret)
		got := m.Feed([]byte(output))
		require.Less(t, m.Held(), pieceBytes, name)
		require.True(t, output == string(append(got, m.Flush()...)), name)
		require.Equal(t, "***\n", m.Replace(strings.TrimSpace(secret)+"\n"), name)
	}
}

func BenchmarkNearMisses(b *testing.B) {
	output := []byte(strings.Repeat("b", 100_000))
	for name, secret := range nearMisses() {
		b.Run(name, func(b *testing.B) {
			var m Masker
			m.Add(secret)
			b.SetBytes(int64(len(output)))
			for b.Loop() {
				m.Feed(output)
			}
		})
	}
}
