package explore_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
)

const invalidPatch = `{"metadata":{"annotations":{"a/b/c":""}}}`

// patching returns a controller that sends merge patches for its ConfigMap, and swallows their errors.
func patching(patches ...string) syncFunc {
	return func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
		for _, data := range patches {
			_, _ = c.Do(ctx, &client.Request{
				Verb: client.Patch, Kind: kind.ConfigMap.Kind(), Namespace: cm.Namespace, Name: cm.Name,
				PatchType: types.MergePatchType, PatchData: []byte(data),
			})
		}
		return nil
	}
}

// warningOnce returns a controller that reports an invalid write in one Event, as a recorder does that combines repetitions.
func warningOnce(reason, message string) syncFunc {
	return func(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
		_ = patching(invalidPatch)(ctx, c, cm)
		_, _ = client.For(c, kind.Event).Create(ctx, &corev1.Event{
			ObjectMeta:     metav1.ObjectMeta{Namespace: cm.Namespace, Name: cm.Name},
			InvolvedObject: corev1.ObjectReference{Kind: "ConfigMap", Namespace: cm.Namespace, Name: cm.Name},
			Type:           corev1.EventTypeWarning, Reason: reason, Message: message,
		})
		return nil
	}
}

// racing has a conflict with its own write, in the step and once more at rest.
func racing(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
	age := fmt.Sprint(time.Since(cm.CreationTimestamp.Time) > 5*time.Minute)
	if cm.Data["old"] == age {
		return nil
	}
	stale := fmt.Sprintf(`{"metadata":{"resourceVersion":%q}}`, cm.ResourceVersion)
	return patching(fmt.Sprintf(`{"data":{"old":%q}}`, age), stale)(ctx, c, cm)
}

func creatingBlindly(ctx context.Context, c client.Client, cm *corev1.ConfigMap) error {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: cm.Namespace, Name: cm.Name}}
	secret.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(cm, kind.ConfigMap.Kind().GroupVersionKind())}
	_, _ = client.For(c, kind.Secret).Create(ctx, secret)
	return nil
}

func TestRejectedWrites(t *testing.T) {
	const stalePatch, emptyPatch = `{"metadata":{"resourceVersion":"1"},"data":{"b":"c"}}`, `{}`
	for name, c := range map[string]struct {
		sync  syncFunc
		steps int
		want  string
	}{
		"only at later reconciles":     {creatingBlindly, 1, "create fails at every reconcile"},
		"hidden by another write":      {patching(invalidPatch, emptyPatch), 1, "patch fails at every reconcile"},
		"conflict":                     {patching(stalePatch), 1, "patch fails at every reconcile"},
		"conflict with a write":        {racing, 1, ""},
		"reason of an event":           {warningOnce("AnnotationFailed", "a/b/c"), 1, ""},
		"event of an earlier step":     {warningOnce("Annotation", "it is invalid"), 2, ""},
		"event that reports no error":  {warningOnce("Deprecated", "use v2"), 1, "no condition or event says so"},
		"invalid write, reported once": {patching(invalidPatch), 2, "no condition or event says so"},
	} {
		t.Run(name, func(t *testing.T) {
			found := searchWith(t, "restart", "", func(t testing.TB) {
				cp := controllertest.New(t)
				cp.Deploy(onEach(kind.ConfigMap, c.sync))
				for _, value := range []string{"a", "b"}[:c.steps] {
					explore.From(t).Step("apply", func() {
						cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: ` + value + `}}`)
					})
				}
			})
			if c.want == "" {
				require.Empty(t, found.Findings)
				return
			}
			require.Len(t, found.Findings, 1)
			require.Contains(t, found.Findings[0].Text, c.want)
		})
	}
}
