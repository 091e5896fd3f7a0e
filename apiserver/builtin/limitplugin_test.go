package builtin_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ranges answers every list with one LimitRange.
type ranges struct{ limits []corev1.LimitRangeItem }

func (r ranges) Do(context.Context, *client.Request) (*client.Response, error) {
	return &client.Response{Items: []kind.Instance{&corev1.LimitRange{Spec: corev1.LimitRangeSpec{Limits: r.limits}}}}, nil
}
func (ranges) Watch(context.Context, *client.Request) (client.Watcher, error) { return nil, nil }

func amounts(pairs ...string) corev1.ResourceList {
	out := corev1.ResourceList{}
	for i := 0; i+1 < len(pairs); i += 2 {
		out[corev1.ResourceName(pairs[i])] = resource.MustParse(pairs[i+1])
	}
	return out
}

func TestLimitRanges(t *testing.T) {
	item := func(kind corev1.LimitType, f func(*corev1.LimitRangeItem)) corev1.LimitRangeItem {
		l := corev1.LimitRangeItem{Type: kind}
		f(&l)
		return l
	}
	container := func(f func(*corev1.LimitRangeItem)) corev1.LimitRangeItem { return item(corev1.LimitTypeContainer, f) }
	for _, tt := range []struct {
		name             string
		limit            corev1.LimitRangeItem
		requests, limits corev1.ResourceList
		want             string
	}{
		{"defaults are within", container(func(l *corev1.LimitRangeItem) {
			l.DefaultRequest, l.Default, l.Max = amounts("cpu", "100m"), amounts("cpu", "200m"), amounts("cpu", "300m")
		}), nil, nil, ""},
		{"max", container(func(l *corev1.LimitRangeItem) { l.Max = amounts("cpu", "300m") }), nil, amounts("cpu", "1"), "maximum cpu usage per Container is 300m, but limit is 1"},
		{"max without limit", container(func(l *corev1.LimitRangeItem) { l.Max = amounts("cpu", "300m") }), nil, nil, "maximum cpu usage per Container is 300m.  No limit is specified"},
		{"min", container(func(l *corev1.LimitRangeItem) { l.Min = amounts("memory", "1Gi") }), amounts("memory", "1Mi"), nil, "minimum memory usage per Container is 1Gi, but request is 1Mi"},
		{"several", container(func(l *corev1.LimitRangeItem) { l.Min = amounts("cpu", "1", "memory", "1Gi") }), nil, nil,
			"[minimum cpu usage per Container is 1.  No request is specified, minimum memory usage per Container is 1Gi.  No request is specified]"},
		{"ratio", container(func(l *corev1.LimitRangeItem) { l.MaxLimitRequestRatio = amounts("cpu", "2") }), amounts("cpu", "100m"), amounts("cpu", "300m"),
			"cpu max limit to request ratio per Container is 2, but provided ratio is 3.000000"},
		{"pod", item(corev1.LimitTypePod, func(l *corev1.LimitRangeItem) { l.Max = amounts("cpu", "1") }), nil, amounts("cpu", "2"), "maximum cpu usage per Pod is 1, but limit is 2"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{Requests: tt.requests, Limits: tt.limits}}}}}
			plugin := builtin.LimitRanges(ranges{[]corev1.LimitRangeItem{tt.limit}})
			r := &admission.Request{Verb: client.Create, Kind: kind.Pod.Kind(), Namespace: "default", Name: "p", Object: p}
			require.NoError(t, plugin.Mutate(t.Context(), r))
			err := plugin.Validate(t.Context(), r)
			if tt.want != "" {
				require.EqualError(t, err, `pods "p" is forbidden: `+tt.want)
				return
			}
			require.NoError(t, err)
			require.Equal(t, "LimitRanger plugin set: cpu request for container c; cpu limit for container c", p.Annotations["kubernetes.io/limit-ranger"])
		})
	}
}

func TestLimitRangesAllowTheExactRatio(t *testing.T) {
	plugin := builtin.LimitRanges(ranges{[]corev1.LimitRangeItem{{Type: corev1.LimitTypeContainer, MaxLimitRequestRatio: amounts("cpu", "3")}}})
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{
		Resources: corev1.ResourceRequirements{Requests: amounts("cpu", "90m"), Limits: amounts("cpu", "270m")},
	}}}}
	require.NoError(t, plugin.Validate(t.Context(), &admission.Request{Verb: client.Create, Kind: kind.Pod.Kind(), Object: p}))
}

func TestLimitRangesOfClaims(t *testing.T) {
	claim := &corev1.PersistentVolumeClaim{Spec: corev1.PersistentVolumeClaimSpec{Resources: corev1.VolumeResourceRequirements{Requests: amounts("storage", "2Gi")}}}
	old := claim.DeepCopy()
	update := func(l corev1.LimitRangeItem) error {
		l.Type = corev1.LimitTypePersistentVolumeClaim
		r := &admission.Request{Verb: client.Update, Kind: kind.PersistentVolumeClaim.Kind(), Object: claim, Old: old}
		return builtin.LimitRanges(ranges{[]corev1.LimitRangeItem{l}}).Validate(t.Context(), r)
	}
	require.NoError(t, update(corev1.LimitRangeItem{MaxLimitRequestRatio: amounts("cpu", "2")}), "ratios do not apply to claims")
	small := corev1.LimitRangeItem{Max: amounts("storage", "1Gi")}
	require.ErrorContains(t, update(small), "maximum storage usage per PersistentVolumeClaim is 1Gi, but request is 2Gi")
	old.DeletionTimestamp = new(metav1.Unix(1, 0))
	require.NoError(t, update(small), "a terminating claim can lose its finalizers")
}

func TestLimitRangesDoNotAnnotateAResize(t *testing.T) {
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c"}}}}
	plugin := builtin.LimitRanges(ranges{[]corev1.LimitRangeItem{{Type: corev1.LimitTypeContainer, Default: amounts("cpu", "1")}}})
	r := &admission.Request{Verb: client.Update, Kind: kind.Pod.Kind(), Subresource: "resize", Object: p, Old: p.DeepCopy()}
	require.NoError(t, plugin.Mutate(t.Context(), r))
	require.Equal(t, amounts("cpu", "1"), p.Spec.Containers[0].Resources.Limits)
	require.Empty(t, p.Annotations)
}
