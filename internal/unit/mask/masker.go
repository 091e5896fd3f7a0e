package mask

import (
	"strconv"
	"strings"
)

const (
	// Short texts occur by chance, and masking them there would reveal them. Only Add masks a value of any length, since its caller knows
	// that it is secret. A source also has values such as "1" and "no", and a value has lines such as "end".
	minValueBytes = 4
	minLineBytes  = 8

	// A longer secret is masked as pieces of this length, which bounds a comparison and the output that is held back.
	pieceBytes = 128

	maxQuotedBytes = 8 << 10 // quoting can take four times the memory

	maskText = "***"
)

// Masker replaces secrets in a stream with ***. Secrets that overlap or touch are replaced together. The zero value has no secrets. It is
// not safe for concurrent use.
type Masker struct {
	permanent map[string]bool
	sources   map[string]*source

	secrets dictionary // of both, unless it is stale
	stale   bool

	// window is the end of the stream, from the first byte at which a secret may yet be completed. Its first done bytes have been passed
	// on or masked. They stay so that the rest of a secret is masked even after its beginning had to be flushed.
	window  string
	done    int
	masking bool // the last output was maskText
}

// Applies reports whether Update masks a value, which it does unless that is short.
func Applies(value string) bool { return len(strings.TrimSpace(value)) >= minValueBytes }

// Add masks a secret and each of its lines from now on.
func (m *Masker) Add(secret string) {
	if m.permanent == nil {
		m.permanent = map[string]bool{}
	}
	m.permanent[secret] = true
	m.addLines(secret, 1)
}

func (m *Masker) addLines(secret string, minBytes int) {
	for line := range strings.SplitSeq(secret, "\n") {
		m.addText(line, minLineBytes)
	}
	m.addText(secret, minBytes)
	if value := strings.TrimSpace(secret); len(value) >= minBytes && len(value) <= maxQuotedBytes {
		quoted := strconv.Quote(value) // as %q prints it in an error
		m.addText(quoted[1:len(quoted)-1], minBytes)
	}
	if strings.Contains(strings.TrimSpace(secret), "\n") {
		m.addText(strings.ReplaceAll(secret, "\n", "\r\n"), minBytes) // as a terminal prints it, including its short lines
	}
}

func (m *Masker) addText(text string, minBytes int) {
	text = strings.TrimSpace(text) // a shell drops the white space, and indentation does not make a brace a secret
	if len(text) < minBytes {
		return
	}
	for start := 0; start < len(text); start += pieceBytes {
		end := min(start+pieceBytes, len(text))
		m.secrets.add(text[max(0, end-pieceBytes):end]) // the last piece overlaps, so that it is not short
	}
}

// Feed takes the next part of the stream, and returns the output that is now final, which may be p itself.
func (m *Masker) Feed(p []byte) []byte {
	if m.index(); len(m.secrets.words) == 0 && m.window == "" {
		return p
	}
	m.window += string(p)
	return m.scan(false)
}

// Flush returns the rest of the output, as if the stream had ended.
func (m *Masker) Flush() []byte { return m.scan(true) }

// Held returns the number of bytes that are held back.
func (m *Masker) Held() int { return len(m.window) - m.done }

// Settled reports whether no secret can begin in the stream so far and end later.
func (m *Masker) Settled() bool { return m.window == "" }

// Replace masks a text that is not part of the stream.
func (m *Masker) Replace(text string) string {
	m.index()
	separate := Masker{secrets: m.secrets, window: text}
	return string(separate.Flush())
}

func (m *Masker) scan(flush bool) []byte {
	m.index()
	out := make([]byte, 0, m.Held())
	keep := len(m.window)
	for i := range len(m.window) {
		length, incomplete := m.secrets.match(m.window[i:])
		if i+length > m.done && length > 0 {
			if !m.masking {
				out = append(out, maskText...)
			}
			m.done, m.masking = i+length, true
		}
		if incomplete {
			keep = min(keep, i)
		}
		if incomplete && !flush {
			break
		}
		if i >= m.done {
			out = append(out, m.window[i])
			m.done, m.masking = i+1, false
		}
	}
	m.window, m.done = strings.Clone(m.window[keep:]), m.done-keep
	return out
}
