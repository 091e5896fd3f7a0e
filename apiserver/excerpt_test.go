package apiserver

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/strategicpatch"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestExcerpt patches what a patch names, and the whole object: both come to the same.
func TestExcerpt(t *testing.T) {
	labels := map[string]string{"app": "web", "tier": "front"}
	old := &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{
			Name: "web", Namespace: "default", ResourceVersion: "7", Labels: labels, Finalizers: []string{"a", "b"},
			CreationTimestamp: metav1.Unix(1e9, 0), ManagedFields: []metav1.ManagedFieldsEntry{{Manager: "test"}},
		},
		Spec: appsv1.DeploymentSpec{
			Replicas: new(int32(3)), Selector: &metav1.LabelSelector{MatchLabels: labels}, Strategy: appsv1.DeploymentStrategy{Type: "RollingUpdate"},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{
				NodeName: "node", Containers: []corev1.Container{{Name: "a", Image: "1"}, {Name: "b", Image: "1"}},
			}},
		},
		Status: appsv1.DeploymentStatus{Replicas: 3},
	}
	k := kind.Deployment.Kind()
	before := k.Copy(old)
	for patch, parts := range map[string]int{ // 0 is the whole object
		`{}`: 0,
		`{"metadata":{"labels":{"app":null,"x":"y"},"annotations":{"a":"b"}}}`:                                       2,
		`{"metadata":{"labels":null,"creationTimestamp":null}}`:                                                      2,
		`{"metadata":{"name":"web","managedFields":[{}]},"kind":"Deployment"}`:                                       2,
		`{"metadata":{"$deleteFromPrimitiveList/finalizers":["a"]},"status":{"replicas":4}}`:                         2,
		`{"spec":{"template":{"spec":{"containers":[{"name":"b","image":"2"}],"nodeName":null}},"replicas":null}}`:   3,
		`{"spec":{"template":{"spec":{"$setElementOrder/containers":[{"name":"b"},{"name":"a"}]}}}}`:                 1,
		`{"spec":{"strategy":{"$retainKeys":["type"],"type":"Recreate"}}}`:                                           1,
		`{"spec":{"selector":{"matchLabels":{"x":"y"}}},"status":null,"unknown":{"a":1},"metadata":{"unknown":"b"}}`: 2,
		`{"spec":{"template":{"$patch":"replace","spec":{"hostNetwork":true}}}}`:                                     1,
		`{"$patch":"replace","spec":{"replicas":1}}`:                                                                 0,
	} {
		for name, merge := range map[string]func(document []byte) ([]byte, error){
			"strategic": func(d []byte) ([]byte, error) {
				return strategicpatch.StrategicMergePatch(d, []byte(patch), &appsv1.Deployment{})
			},
			"merge": func(d []byte) ([]byte, error) { return jsonpatch.MergePatch(d, []byte(patch)) },
		} {
			t.Run(name+" "+patch, func(t *testing.T) {
				patched := func(obj kind.Instance) kind.Instance {
					document, err := k.EncodeJSON(obj)
					require.NoError(t, err)
					document, err = merge(document)
					require.NoError(t, err)
					out, err := k.DecodeJSON(document, false)
					require.NoError(t, err)
					return out
				}
				e := excerptOf([]byte(patch), reflect.TypeFor[appsv1.Deployment]())
				require.Len(t, e.fields, parts)
				if parts > 0 {
					rest := kind.Shallow(old)
					part := e.take(k, rest)
					e.put(rest, patched(part))
					want, err := k.EncodeJSON(patched(old))
					require.NoError(t, err)
					got, err := k.EncodeJSON(rest)
					require.NoError(t, err)
					require.Equal(t, string(want), string(got))
				}
				require.True(t, kind.Same(before, old))
			})
		}
	}
}
