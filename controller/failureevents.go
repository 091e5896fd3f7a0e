package controller

import (
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// trouble is a key whose reconciles fail one after the other.
type trouble struct {
	since time.Time // the first failure
	told  time.Time // the last event about it
}

const (
	troubleLasts = time.Second // what is over sooner, such as a conflict with another writer, is no news
	troubleAgain = time.Minute // between two events about one key, whatever their texts
)

// report makes an event of a failure that lasts, or that nobody tries to mend, about the object that the key names. The recorder counts repeated
// ones, so that kubectl describe shows a line for each text.
func (c *Controller) report(key Key, err error) {
	now := time.Now()
	c.mu.Lock()
	t, ok := c.troubles[key]
	if !ok {
		t.since = now
	}
	var reported *reportedError
	news := !errors.As(err, &reported) && (IsTerminal(err) || now.Sub(t.since) >= troubleLasts) && now.Sub(t.told) >= troubleAgain
	if news {
		t.told = now
	}
	c.troubles[key] = t
	c.mu.Unlock()
	if !news || c.objects == nil {
		return
	}
	obj, exists := c.objects.cache.get(key)
	if !exists {
		return
	}
	then := "tries again"
	if IsTerminal(err) {
		then = "waits until something changes"
	}
	c.manager.Recorder(c.name).Event(obj, corev1.EventTypeWarning, "FailedReconcile", "The controller failed, and %s: %v", then, err)
}

func (c *Controller) recovered(key Key) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.troubles, key)
}
