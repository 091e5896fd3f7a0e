package dashboard

import (
	"context"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/client"
)

const (
	maxVersions = 100
	maxChanges  = 100
)

// updated is the action of a version that has no more specific one.
const updated = "Updated"

// version is one write to an object.
type version struct {
	Revision string
	Action   string
	Writers  []string // field managers
	Time     time.Time
	Changes  []change
	Omitted  int
	Content  []yamlLine // of a version that has no predecessor
}

// Routine reports whether only the status changed. Such versions are collapsed, since they outnumber the others.
func (v version) Routine() bool {
	return !slices.ContainsFunc(v.Changes, func(c change) bool { return !strings.HasPrefix(c.Path, "status.") })
}

// versionGroup is a run of status updates, which a page folds into one line, or a single version.
type versionGroup []version

// Oldest identifies the group while it grows.
func (g versionGroup) Oldest() version { return g[len(g)-1] }

func groupVersions(versions []version) (groups []versionGroup) {
	isStatusUpdate := func(v version) bool { return v.Action == updated && v.Routine() }
	for i, v := range versions {
		if i == 0 || !isStatusUpdate(v) || !isStatusUpdate(versions[i-1]) {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], v)
	}
	return groups
}

type change struct {
	Path  string
	Lines []diffLine
}

// history returns an object's recent versions, newest first. It ignores the API server's own descriptions of the changes, which
// quote Secret values, and compares the redacted objects.
func (v *viewer) history(ctx context.Context, r *resource, path string) (versions []version, err error) {
	var history struct {
		Items []struct {
			ResourceVersion string
			Object          map[string]any
			Writers         []metav1.ManagedFieldsEntry
		}
	}
	if err := v.get(ctx, path+"/history?objects=true", &history); err != nil {
		return nil, err
	}
	var before map[string]any
	redactor := newRedactor()
	for _, item := range slices.Backward(history.Items[:min(len(history.Items), maxVersions)]) {
		redactor.redact(item.Object, r.Name() == "secrets")
		out := version{Revision: item.ResourceVersion, Action: updated}
		for _, w := range item.Writers {
			name := w.Manager
			if w.Subresource != "" {
				name += " (" + w.Subresource + ")"
			}
			if out.Writers = append(out.Writers, name); w.Time != nil && w.Time.After(out.Time) {
				out.Time = w.Time.Time
			}
		}
		startsAtCreation := len(item.Writers) > 0 && len(history.Items) <= maxVersions
		switch {
		case item.Object == nil:
			out.Action = "Deleted"
		case before == nil && (len(versions) > 0 || startsAtCreation):
			out.Action = "Created"
		case before == nil:
			out.Action = "Oldest known version"
		default:
			if out.Changes, out.Omitted, err = compare(before, item.Object); err != nil {
				return nil, err
			}
			out.describe(before, item.Object)
		}
		if before == nil && item.Object != nil {
			content := &unstructured.Unstructured{Object: item.Object}
			content.SetManagedFields(nil)
			if out.Content, err = yamlLines(content.Object); err != nil {
				return nil, err
			}
		}
		versions, before = append(versions, out), item.Object
	}
	slices.Reverse(versions)
	return versions, nil
}

// describe names a deletion request and a binding, and takes their time from the object, since neither has a field manager.
func (v *version) describe(before, after map[string]any) {
	type fields struct {
		Metadata struct {
			DeletionTimestamp          string
			DeletionGracePeriodSeconds int64
		}
		Spec   struct{ NodeName string }
		Status struct{ Conditions []condition }
	}
	var old, now fields
	if convert(&unstructured.Unstructured{Object: before}, &old) != nil || convert(&unstructured.Unstructured{Object: after}, &now) != nil {
		return
	}
	switch meta := now.Metadata; {
	case old.Metadata.DeletionTimestamp == "" && meta.DeletionTimestamp != "":
		v.Action = "Deletion requested"
		v.Time = parseTime(meta.DeletionTimestamp).Add(-time.Duration(meta.DeletionGracePeriodSeconds) * time.Second)
	case old.Spec.NodeName == "" && now.Spec.NodeName != "":
		v.Action = "Bound to " + now.Spec.NodeName
		for _, c := range now.Status.Conditions {
			if c.Type == "PodScheduled" && v.Time.IsZero() {
				v.Time = parseTime(c.LastTransitionTime)
			}
		}
	}
}

func compare(before, after map[string]any) (shown []change, omitted int, err error) {
	changes, err := client.Diff(&unstructured.Unstructured{Object: before}, &unstructured.Unstructured{Object: after})
	if err != nil {
		return nil, 0, err
	}
	omitted = max(0, len(changes)-maxChanges)
	for _, c := range changes[:len(changes)-omitted] {
		lines, err := diffValues(c.Before, c.After)
		if err != nil {
			return nil, 0, err
		}
		shown = append(shown, change{c.Path, lines})
	}
	return shown, omitted, nil
}
