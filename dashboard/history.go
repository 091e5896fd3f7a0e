package dashboard

import (
	"context"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/client"
)

const (
	maxVersions   = 100
	maxChanges    = 100
	maxValueBytes = 8 << 10
)

// version is one write to an object.
type version struct {
	Revision string
	Action   string
	Writers  []string // field managers
	Time     time.Time
	Changes  []change
	Omitted  int
}

// Routine reports whether only the status changed. Such versions are collapsed, since they outnumber the others.
func (v version) Routine() bool {
	return !slices.ContainsFunc(v.Changes, func(c change) bool { return !strings.HasPrefix(c.Path, "status.") })
}

type change struct {
	Path           string
	Removed, Added []string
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
		out := version{Revision: item.ResourceVersion, Action: "Updated"}
		for _, w := range item.Writers {
			name := w.Manager
			if w.Subresource != "" {
				name += " (" + w.Subresource + ")"
			}
			if out.Writers = append(out.Writers, name); w.Time != nil && w.Time.After(out.Time) {
				out.Time = w.Time.Time
			}
		}
		switch {
		case item.Object == nil:
			out.Action = "Deleted"
		case before == nil && (len(versions) > 0 || len(item.Writers) > 0 && len(history.Items) <= maxVersions):
			out.Action = "Created"
		case before == nil:
			out.Action = "Oldest known version"
		default:
			if out.Changes, out.Omitted, err = compare(before, item.Object); err != nil {
				return nil, err
			}
		}
		versions, before = append(versions, out), item.Object
	}
	slices.Reverse(versions)
	return versions, nil
}

func compare(before, after map[string]any) (shown []change, omitted int, err error) {
	changes, err := client.Diff(&unstructured.Unstructured{Object: before}, &unstructured.Unstructured{Object: after})
	if err != nil {
		return nil, 0, err
	}
	omitted = max(0, len(changes)-maxChanges)
	for _, c := range changes[:len(changes)-omitted] {
		removed, err := valueLines(c.Before)
		if err != nil {
			return nil, 0, err
		}
		added, err := valueLines(c.After)
		if err != nil {
			return nil, 0, err
		}
		// Of a long text, such as a file in a ConfigMap, only the part that differs is shown.
		for len(removed) > 0 && len(added) > 0 && removed[0] == added[0] {
			removed, added = removed[1:], added[1:]
		}
		for len(removed) > 0 && len(added) > 0 && removed[len(removed)-1] == added[len(added)-1] {
			removed, added = removed[:len(removed)-1], added[:len(added)-1]
		}
		shown = append(shown, change{c.Path, truncateLines(removed), truncateLines(added)})
	}
	return shown, omitted, nil
}

func valueLines(value any) ([]string, error) {
	switch value := value.(type) {
	case nil:
		return nil, nil
	case string:
		return strings.Split(value, "\n"), nil
	}
	data, err := yaml.Marshal(value)
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n"), err
}

func truncateLines(lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return strings.Split(truncate(strings.Join(lines, "\n"), maxValueBytes), "\n")
}
