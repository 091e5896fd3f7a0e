package controller

import (
	"errors"

	corev1 "k8s.io/api/core/v1"
)

// report records an event about the object of a key whose failure lasts or is terminal, unless the reconciler has done so. It
// returns whether it did. The recorder counts repeated events, so that kubectl describe shows one line for each text.
func (c *Controller) report(key Key, err error) bool {
	if _, reported := errors.AsType[*reportedError](err); reported || c.objects == nil {
		return false
	}
	obj, exists := c.objects.cache.get(key)
	if !exists {
		return false
	}
	then := "tries again"
	if IsTerminal(err) {
		then = "waits until something changes"
	}
	c.manager.Recorder(c.name).Event(obj, corev1.EventTypeWarning, "FailedReconcile", "The controller failed, and %s: %v", then, err)
	return true
}
