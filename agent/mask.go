package agent

import (
	"slices"
	"sort"
	"strings"
	"time"
)

const (
	minMaskedBytes = 8 // shorter values occur by chance, and masking them there would reveal them
	maxHoldBack    = 100 * time.Millisecond
	maskText       = "***"
)

// Mask makes Log replace a secret with *** from now on, also in later runs while the unit stays bound to this process. It applies to the
// value and to each of its lines, if they have at least 8 bytes. Output that may be the beginning of one is held back for up to 100 ms,
// so a secret that is written more slowly is masked only in part.
//
// Masking prevents accidents. It covers neither an encoded secret, nor the output of exec, nor the error that Run returns.
func (t *Task[U]) Mask(secret string) {
	l := t.attempt.worker.output
	l.mu.Lock()
	defer l.mu.Unlock()
	l.masker.add(secret)
}

// mask returns what can be stored after a write. The caller holds the mutex.
func (l *unitLog) mask(p []byte) []byte {
	if len(l.masker.secrets) == 0 {
		return p
	}
	out := l.masker.write(p)
	held := l.masker.held()
	if held <= len(p) { // nothing is left of earlier writes
		l.cancelRelease()
	}
	if held > 0 && l.release == nil {
		var timer *time.Timer
		timer = time.AfterFunc(maxHoldBack, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.release == timer {
				l.flushMasker()
			}
		})
		l.release = timer
	}
	return out
}

// flushMasker stores the output that is held back. The caller holds the mutex.
func (l *unitLog) flushMasker() {
	l.cancelRelease()
	l.store(l.masker.flush())
}

func (l *unitLog) cancelRelease() {
	if l.release != nil {
		l.release.Stop()
		l.release = nil
	}
}

// masker replaces secrets in a stream. Those that overlap or touch become one maskText. The zero value has none.
type masker struct {
	secrets []string  // sorted
	first   [256]bool // the bytes with which they begin

	// window is the end of the stream, from the first byte at which a secret may yet be completed. Its first done bytes have been passed
	// on or masked. They stay so that the rest of a secret is masked even after its beginning had to be flushed.
	window  string
	done    int
	masking bool // the last output was maskText
}

func (m *masker) add(secret string) {
	for _, text := range append(strings.Split(secret, "\n"), secret) {
		if trimmed := strings.TrimSpace(text); trimmed == "" || len(trimmed) >= minMaskedBytes { // a shell drops the white space
			text = trimmed
		}
		if len(text) >= minMaskedBytes {
			m.secrets = append(m.secrets, text)
			m.first[text[0]] = true
		}
	}
	slices.Sort(m.secrets)
	m.secrets = slices.Compact(m.secrets)
}

// write returns the output that a further part of the stream has decided.
func (m *masker) write(p []byte) []byte {
	m.window += string(p)
	return m.scan(false)
}

// flush returns the rest of the output, as if the stream had ended.
func (m *masker) flush() []byte { return m.scan(true) }

// held returns the number of bytes that are held back.
func (m *masker) held() int { return len(m.window) - m.done }

func (m *masker) scan(flush bool) []byte {
	out := make([]byte, 0, m.held())
	keep := len(m.window)
	for i := range len(m.window) {
		length, incomplete := m.match(m.window[i:])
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

// match returns the length of the longest secret with which text begins, and whether text is the beginning of a longer one.
func (m *masker) match(text string) (length int, incomplete bool) {
	if !m.first[text[0]] {
		return 0, false
	}
	prefix := text[:min(len(text), minMaskedBytes)]
	for _, secret := range m.secrets[sort.SearchStrings(m.secrets, prefix):] {
		switch {
		case !strings.HasPrefix(secret, prefix):
			return length, incomplete
		case strings.HasPrefix(text, secret):
			length = max(length, len(secret))
		case strings.HasPrefix(secret, text):
			incomplete = true
		}
	}
	return length, incomplete
}
