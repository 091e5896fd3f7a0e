package agent

import "time"

const maxHoldBack = 100 * time.Millisecond

// Mask makes Log replace a secret with *** from now on, also in later runs while the unit stays bound to this process. It applies to the
// value and to each of its lines, if they have at least 8 bytes. Output that may be the beginning of one is held back for up to 100 ms,
// so a secret that is written more slowly is masked only in part. Long parts of a secret may also be masked where they occur alone.
//
// Masking prevents accidents. It covers neither an encoded secret, nor the output of exec, nor the error that Run returns.
func (t *Task[U]) Mask(secret string) {
	l := t.attempt.worker.output
	l.mu.Lock()
	defer l.mu.Unlock()
	l.masker.Add(secret)
}

// mask returns what can be stored after a write. The caller holds the mutex.
func (l *unitLog) mask(p []byte) []byte {
	out := l.masker.Feed(p)
	held := l.masker.Held()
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
	l.store(l.masker.Flush())
}

func (l *unitLog) cancelRelease() {
	if l.release != nil {
		l.release.Stop()
		l.release = nil
	}
}
