package runaway

import (
	"cmp"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestDetector writes objects as often as is allowed, and then once more.
func TestDetector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var found []string
		d := New("test", func(err error) { found = append(found, err.Error()) })
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web-1", GenerateName: "web-"}}
		write := func(times int, r admission.Request) (err error) {
			r.Kind, r.Namespace, r.Object = cmp.Or(r.Kind, kind.Pod.Kind()), "default", pod
			for range times {
				err = d.validate(t.Context(), &r)
			}
			return err
		}
		update := admission.Request{Verb: client.Update, Name: "web-1", Old: pod, User: authn.User{Name: "painter"}}
		create := admission.Request{Verb: client.Create, User: authn.User{Name: "maker"}, FieldManager: "shop"}

		require.NoError(t, write(alone-1, update))
		time.Sleep(period)
		other, lease := update, update
		other.Name, other.User.Name = "web-2", "stranger"
		lease.Kind = kind.Lease.Kind()
		require.NoError(t, write(1, other), "a new period")
		require.NoError(t, write(limit-1, lease), "heartbeats")
		time.Sleep(period)
		require.NoError(t, write(1, other))
		require.NoError(t, write(alone-1, update))
		dry, tests := update, update
		dry.DryRun, tests.User.Name = true, "test"
		require.NoError(t, write(limit, dry))
		require.NoError(t, write(limit, tests))
		require.NoError(t, write(limit-alone, update), "the test writes as much, to which a controller may react")
		require.Empty(t, found)
		require.ErrorContains(t, write(1, update), "Pod default/web-1 is written in an endless loop")
		time.Sleep(period)
		require.Error(t, write(2, update), "for good")
		require.NoError(t, write(alone-1, other))
		require.Error(t, write(1, other), "nothing else is written")

		time.Sleep(period)
		require.NoError(t, write(madeLimit-1, create), "a ReplicaSet may be large")
		require.Error(t, write(2, create))
		const why = ": does a controller react to its own writes, or do two undo each other's?"
		require.Equal(t, []string{
			fmt.Sprintf("Pod default/web-1 was written %d times within 2m0s, by painter", limit) + why,
			fmt.Sprintf("Pod default/web-2 was written %d times within 2m0s, by stranger", alone) + why,
			fmt.Sprintf("Pod default/web-* was written %d times within 2m0s, by maker (shop)", madeLimit) + why,
		}, found)
	})
}
