package podset

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"regexp"
	"slices"
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/objectname"
)

// RevisionsOf keeps the pod templates that workloads of one kind have had, each in a ControllerRevision: kubectl rollout history and undo read
// them there. Make it with [NewRevisionsOf] before the manager runs.
type RevisionsOf[T kind.Instance] struct {
	client   client.Client
	owner    kind.Type[T]
	informer *controller.Informer[*appsv1.ControllerRevision]
	owned    controller.Owned[*appsv1.ControllerRevision]
}

// NewRevisionsOf uses the manager's informer of ControllerRevisions.
func NewRevisionsOf[T kind.Instance](m *controller.Manager, owner kind.Type[T]) (*RevisionsOf[T], error) {
	informer := controller.InformerFor(m, kind.ControllerRevision)
	owned, err := controller.OwnedIn(informer)
	return &RevisionsOf[T]{client: m.Client(), owner: owner, informer: informer, owned: owned}, err
}

// Adopt takes over the revisions that nobody controls and that selects matches, as a workload's pods are: one that was deleted with its
// pods left behind, and comes back, goes on with what it had.
func (r *RevisionsOf[T]) Adopt(ctx context.Context, owner T, selects *metav1.LabelSelector) error {
	selector, err := WorkloadSelector(selects)
	if err != nil {
		return err
	}
	orphans := slices.DeleteFunc(r.owned.Orphans(owner.GetNamespace()), func(c *appsv1.ControllerRevision) bool {
		return c.DeletionTimestamp != nil || !selector.Matches(labels.Set(c.Labels))
	})
	if len(orphans) == 0 {
		return nil
	}
	if lives, err := stillThere(ctx, r.client, r.owner, owner); !lives {
		return err
	}
	for _, c := range orphans {
		now, err := client.For(r.client, kind.ControllerRevision).Mutate(ctx, c.Namespace, c.Name, func(now *appsv1.ControllerRevision) error {
			if now.UID != c.UID || controller.OwnerOf(now) != nil {
				return fmt.Errorf("revision %s has an owner by now", c.Name)
			}
			controller.SetOwner(owner, now, r.owner.Kind())
			return nil
		})
		if err != nil {
			return err
		}
		if err := r.informer.WaitWrite(ctx, now); err != nil {
			return err
		}
	}
	return nil
}

// Note makes sure that the newest revision is that of a template, and returns all of them, oldest first. A template that comes back keeps its
// name. collisions makes another name where two templates got the same one; the caller keeps what is returned in the workload's status.
func (r *RevisionsOf[T]) Note(ctx context.Context, owner T, template *corev1.PodTemplateSpec, collisions int32) ([]*appsv1.ControllerRevision, int32, error) {
	data, err := templatePatch(template)
	if err != nil {
		return nil, collisions, err
	}
	all := r.owned.By(owner)
	slices.SortStableFunc(all, func(a, b *appsv1.ControllerRevision) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.CreationTimestamp.Compare(b.CreationTimestamp.Time))
	})
	i := slices.IndexFunc(all, func(c *appsv1.ControllerRevision) bool { return bytes.Equal(c.Data.Raw, data) })
	next := int64(1)
	if len(all) > 0 {
		next = all[len(all)-1].Revision + 1
	}
	var newest *appsv1.ControllerRevision
	switch {
	case i >= 0 && i == len(all)-1:
		return all, collisions, nil
	case i >= 0:
		newest, err = client.For(r.client, kind.ControllerRevision).Mutate(ctx, all[i].Namespace, all[i].Name, func(now *appsv1.ControllerRevision) error {
			now.Revision = next
			return nil
		})
		all = slices.Delete(all, i, i+1)
	default:
		newest, collisions, err = r.create(ctx, owner, template, data, next, collisions)
	}
	if err != nil {
		return nil, collisions, err
	}
	return append(all, newest), collisions, r.informer.WaitWrite(ctx, newest)
}

func (r *RevisionsOf[T]) create(ctx context.Context, owner T, template *corev1.PodTemplateSpec, data []byte, revision int64, collisions int32) (*appsv1.ControllerRevision, int32, error) {
	for {
		h := fnv.New32a()
		_, _ = h.Write(data)
		_, _ = h.Write([]byte(strconv.Itoa(int(collisions))))
		hash := rand.SafeEncodeString(strconv.FormatUint(uint64(h.Sum32()), 10))
		c := &appsv1.ControllerRevision{
			ObjectMeta: metav1.ObjectMeta{
				Name: objectname.WithSuffix(owner.GetName(), "-"+hash), Namespace: owner.GetNamespace(),
				Labels: maps.Clone(template.Labels), Annotations: owner.GetAnnotations(),
			},
			Data: runtime.RawExtension{Raw: data}, Revision: revision,
		}
		if c.Labels == nil {
			c.Labels = map[string]string{}
		}
		c.Labels[appsv1.ControllerRevisionHashLabelKey] = hash
		controller.SetOwner(owner, c, r.owner.Kind())
		revisions := client.For(r.client, kind.ControllerRevision)
		out, err := revisions.Create(ctx, c)
		if !apierrors.IsAlreadyExists(err) {
			return out, collisions, err
		}
		there, err := revisions.Get(ctx, c.Namespace, c.Name)
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			return nil, collisions, err
		case controller.OwnedBy(there, owner) && bytes.Equal(there.Data.Raw, data):
			return there, collisions, nil
		default:
			collisions++
		}
	}
}

// Prune deletes the oldest revisions that nothing uses, above a workload's revisionHistoryLimit: 10 if it has none.
func (r *RevisionsOf[T]) Prune(ctx context.Context, all []*appsv1.ControllerRevision, limit *int32, used func(*appsv1.ControllerRevision) bool) error {
	var idle []*appsv1.ControllerRevision
	for _, c := range all[:max(len(all)-1, 0)] {
		if !used(c) {
			idle = append(idle, c)
		}
	}
	keep := 10
	if limit != nil {
		keep = int(*limit)
	}
	for _, c := range idle[:max(len(idle)-keep, 0)] {
		if err := client.For(r.client, kind.ControllerRevision).Delete(ctx, c.Namespace, c.Name, client.IfUID(c.UID)); client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}

// templatePatch is a strategic merge patch that gives a workload a template: the form in which kubectl expects it.
func templatePatch(t *corev1.PodTemplateSpec) ([]byte, error) {
	data, err := json.Marshal(t)
	if err != nil {
		return nil, fmt.Errorf("encode the pod template: %w", err)
	}
	var fields map[string]any
	if err := json.Unmarshal(data, &fields); err != nil {
		return nil, fmt.Errorf("encode the pod template: %w", err)
	}
	fields["$patch"] = "replace"
	return json.Marshal(map[string]any{"spec": map[string]any{"template": fields}})
}

// RevisionTemplate is the pod template that a revision keeps.
func RevisionTemplate(c *appsv1.ControllerRevision) (*corev1.PodTemplateSpec, error) {
	if err := checkRevisionData(c.Data.Raw); err != nil {
		return nil, fmt.Errorf("revision %s: %w", c.Name, err)
	}
	var patch revisionData
	if err := json.Unmarshal(c.Data.Raw, &patch); err != nil {
		return nil, fmt.Errorf("revision %s: %w", c.Name, err)
	}
	return &patch.Spec.Template, nil
}

type revisionData struct {
	Spec struct {
		Template corev1.PodTemplateSpec `json:"template"`
	} `json:"spec"`
}

var (
	jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	hugeNumber = regexp.MustCompile(`([eE][+-]?0*[1-9][0-9]{3}|[0-9]{256})[0-9]`)
)

// checkRevisionData rejects what would take minutes or gigabytes to decode. Earlier releases stored any JSON as a revision's data.
func checkRevisionData(data []byte) error {
	const maxValues = 250_000
	if n := bytes.Count(jsonString.ReplaceAll(data, nil), []byte(",")); n > maxValues {
		return fmt.Errorf("its data has %d values, and at most %d are accepted", n, maxValues)
	}
	if !hugeNumber.Match(data) {
		return nil
	}
	// Only the decoder knows which values are quantities. An f in place of a digit makes a quantity invalid, and leaves a string valid.
	if err := json.Unmarshal(hugeNumber.ReplaceAll(data, []byte("${1}f")), new(revisionData)); err != nil {
		return fmt.Errorf("its data is invalid, or a quantity is out of range: %w", err)
	}
	return nil
}
