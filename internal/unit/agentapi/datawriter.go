package agentapi

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// A restore lowers generations and the numbers of revisions, which are then used again. So only times can order the versions on both sides
// of it. These annotations hold one in RFC 3339.
const (
	// EditedAnnotation is on a unit with lasting data, and is when its spec was last changed. The control plane maintains it.
	EditedAnnotation = "agent.keelson.dev/edited-at"

	// ContinuedAnnotation lets a unit, or the current template of a set, run on data that any version from before that time has written.
	ContinuedAnnotation = "agent.keelson.dev/continued-at"
)

// TimeOf returns the time in an annotation, or the zero time if that is absent or malformed.
func TimeOf(obj metav1.Object, annotation string) time.Time {
	at, _ := time.Parse(time.RFC3339, obj.GetAnnotations()[annotation])
	return at
}

// DataWriter is the version of a unit that has last been given a directory of lasting data.
type DataWriter struct {
	Unit     types.UID `json:"unit"`
	Revision int64     `json:"revision"` // of the store

	// These compare it with the other units of its set.
	Set      types.UID `json:"set,omitempty"`
	Template string    `json:"template,omitempty"` // see RevisionLabel
	Created  time.Time `json:"created"`

	// These compare it with the other versions of the unit.
	Spec       string    `json:"spec"` // a digest
	Generation int64     `json:"generation"`
	Ordered    time.Time `json:"ordered"`
}

// AsDataWriter describes a version of a unit.
func AsDataWriter(unit metav1.Object) *DataWriter {
	w := &DataWriter{
		Unit: unit.GetUID(), Template: unit.GetLabels()[RevisionLabel], Created: unit.GetCreationTimestamp().Time,
		Spec: specDigest(unit), Generation: unit.GetGeneration(), Ordered: orderedAt(unit),
	}
	w.Revision, _ = strconv.ParseInt(unit.GetResourceVersion(), 10, 64) // without one, it is the oldest
	if owner := metav1.GetControllerOfNoCopy(unit); owner != nil && w.Template != "" {
		w.Set = owner.UID
	}
	return w
}

// Supersedes reports whether the writer is a later version of the same unit, with another spec. w may be nil.
func (w *DataWriter) Supersedes(unit metav1.Object) bool {
	if w == nil || w.Unit != unit.GetUID() {
		return false
	}
	at := orderedAt(unit)
	earlier := at.Before(w.Ordered) || (at.Equal(w.Ordered) && unit.GetGeneration() < w.Generation) // not every change has a time
	return earlier && specDigest(unit) != w.Spec
}

// OtherTemplate reports whether the writer is another unit of the same set, with another template. Only the set knows which is later. w
// may be nil.
func (w *DataWriter) OtherTemplate(unit metav1.Object) bool {
	owner := metav1.GetControllerOfNoCopy(unit)
	sameSet := w != nil && owner != nil && owner.UID == w.Set
	return sameSet && w.Unit != unit.GetUID() && w.Template != unit.GetLabels()[RevisionLabel]
}

// orderedAt returns when a unit was last told to run with its spec.
func orderedAt(unit metav1.Object) time.Time {
	latest := unit.GetCreationTimestamp().Time
	for _, annotation := range []string{EditedAnnotation, ContinuedAnnotation} {
		if at := TimeOf(unit, annotation); at.After(latest) {
			latest = at
		}
	}
	return latest
}

func specDigest(unit metav1.Object) string {
	var parts map[string]json.RawMessage
	data, _ := json.Marshal(unit) // it was decoded from JSON
	_ = json.Unmarshal(data, &parts)
	for _, name := range []string{"apiVersion", "kind", "metadata", "status"} {
		delete(parts, name)
	}
	data, _ = json.Marshal(parts)
	return fmt.Sprintf("%.16x", sha256.Sum256(data))
}

// LaterSpec explains why a version of a unit may not use the data of a writer that supersedes it.
func LaterSpec(singular string, unit metav1.Object) string {
	const text = "after the restore, its data is from a later spec: apply its current manifest, or run %q to go back"
	return fmt.Sprintf(text, CommandFor("data continue", singular, unit))
}

// CommandFor returns a command with the arguments that name an object.
func CommandFor(command, singular string, obj metav1.Object) string {
	command += " " + singular + "/" + obj.GetName()
	if namespace := obj.GetNamespace(); namespace != "" {
		command += " -n " + namespace
	}
	return command
}
