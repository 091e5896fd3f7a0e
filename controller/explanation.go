package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

// Attempt describes a controller's last completed reconcile of an object, and the next one.
type Attempt struct {
	Controller string
	Kind       string
	Object     Key

	Began    time.Time     // start of the last completed reconcile; zero if there was none or its record was dropped
	Took     time.Duration // duration of that reconcile
	Trigger  Causes        // what triggered it
	Message  string        // what it is waiting for, or why it made no change; see Result.Message
	Err      string        // its error; empty if it succeeded
	Failures int           // number of consecutive failures
	Next     time.Time     // when the object is requeued even if nothing changes; zero if never

	Queued  time.Time // when the object started waiting for a worker; zero if it is not queued
	Running time.Time // start of the reconcile in progress; zero if there is none
}

// String returns a one-line summary, such as "deployment default/web at 10:04:05, as ReplicaSet default/web-1 updated:
// 1 of 3 pods is not available".
func (a Attempt) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s", a.Controller, display(a.Object))
	if !a.Began.IsZero() {
		fmt.Fprintf(&b, " at %s", clockTime(a.Began))
		if len(a.Trigger) > 0 {
			fmt.Fprintf(&b, ", as %s", a.Trigger)
		}
	}
	switch {
	case a.Err != "" && a.Failures > 1:
		fmt.Fprintf(&b, ": failed %d times in a row: %s", a.Failures, a.Err)
	case a.Err != "":
		fmt.Fprintf(&b, ": failed: %s", a.Err)
	case a.Message != "":
		b.WriteString(": " + a.Message)
	case !a.Began.IsZero():
		b.WriteString(": nothing is left to do")
	}
	for _, when := range []struct {
		what string
		at   time.Time
	}{{"next reconcile at", a.Next}, {"queued since", a.Queued}, {"reconciling since", a.Running}} {
		if !when.at.IsZero() {
			fmt.Fprintf(&b, "; %s %s", when.what, clockTime(when.at))
		}
	}
	return b.String()
}

// clockTime formats a time, with its date unless that is today.
func clockTime(t time.Time) string {
	if t.Format(time.DateOnly) == time.Now().In(t.Location()).Format(time.DateOnly) {
		return t.Format(time.TimeOnly)
	}
	return t.Format(time.DateTime)
}

// Explanation explains the state of an object. It holds the attempts of the controllers that reconcile the object and
// its dependents.
type Explanation []Attempt

// String returns one line per attempt.
func (e Explanation) String() string {
	if len(e) == 0 {
		return "no controller manages this object, or it does not exist"
	}
	lines := make([]string, len(e))
	for i, a := range e {
		lines[i] = a.String()
	}
	return strings.Join(lines, "\n")
}

// Explain returns the last attempt of each controller that reconciles obj through a [For] source. These are followed by
// the attempts for dependents of obj, such as a Deployment's ReplicaSets, that are waiting for something or failing.
// For a pod that is not ready, the first entry is the reason reported by the scheduler or the kubelet.
//
// Dependents are found by their owner references, among all kinds that the manager has informers for. If obj is of such a kind,
// only its kind, namespace and name are used. Each controller keeps records for at least the 10,000 objects that
// it reconciled most recently, and has none from before this process became the leader.
func (m *Manager) Explain(obj kind.Instance) Explanation {
	if obj == nil {
		return nil
	}
	m.mu.Lock()
	controllers := slices.DeleteFunc(slices.Clone(m.controllers), func(c *Controller) bool { return c.objects == nil })
	m.mu.Unlock()
	ref := referenceTo(obj)
	matches := func(k *kind.Kind) bool {
		return k.Name == ref.Kind && (ref.APIVersion == "" || k.APIVersion() == ref.APIVersion)
	}
	informers := m.known()
	var k *kind.Kind
	for _, i := range informers {
		if !matches(i.kind) {
			continue
		}
		if latest, exists := i.cache.get(KeyOf(obj)); exists {
			k, obj = i.kind, latest
			break
		}
	}
	all := explainPod(obj)
	for _, c := range controllers {
		if !matches(c.objects.kind) {
			continue
		}
		a := c.explain(obj)
		active := !a.Began.IsZero() || !a.Queued.IsZero() || !a.Running.IsZero()
		if active || a.Err != "" {
			all = append(all, a)
		}
	}
	return append(all, findDependents(informers, controllers, obj.GetNamespace()).explain(k, obj.GetUID())...)
}

// explainPod returns what the scheduler or the kubelet reports, if obj is a pod that is not ready.
func explainPod(obj kind.Instance) Explanation {
	p, ok := obj.(*corev1.Pod)
	if !ok || !PodActive(p) {
		return nil
	}
	if _, ready := PodReady(p); ready {
		return nil
	}
	who := "scheduler"
	if p.Spec.NodeName != "" {
		who = "kubelet"
	}
	return Explanation{{Controller: who, Kind: "Pod", Object: KeyOf(p), Message: podrules.WhyUnready(p)}}
}

func (c *Controller) explain(obj kind.Instance) Attempt {
	key := KeyOf(obj)
	s := c.loop.Status(key)
	a := Attempt{
		Controller: c.name, Kind: c.objects.kind.Name, Object: key,
		Began: s.Began, Took: s.Took, Trigger: slices.Clone(s.Causes), Message: s.Message, Failures: s.Failures, Next: s.Next,
		Queued: s.Queued, Running: s.Running,
	}
	if err := c.objects.decodeError(key); err != nil {
		s.Err = err
	}
	switch {
	case s.Err != nil:
		a.Err = shorten(s.Err.Error())
	case s.Began.IsZero() || s.Message != "":
	case obj.GetDeletionTimestamp() != nil && len(obj.GetFinalizers()) > 0:
		a.Message = "the deletion is waiting for finalizers: " + strings.Join(obj.GetFinalizers(), ", ")
	}
	return a
}
