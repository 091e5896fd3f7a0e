package agents

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/scheduler"
)

func replicaOf(set types.UID, revision string, number int, leaving bool) *scheduler.Unit {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		UID: types.UID(fmt.Sprint(set, revision, number)), Labels: map[string]string{agentapi.RevisionLabel: revision},
		OwnerReferences: []metav1.OwnerReference{{UID: set, Controller: new(true)}},
	}}
	if leaving {
		pod.DeletionTimestamp = new(metav1.Now())
	}
	u := &scheduler.Unit{Object: pod, Pod: pod}
	private.Of(u).Kin = kinOf(pod)
	private.Of(u).Group = string(set) + "/" + revision
	private.Of(u).Vacates = leaving
	return u
}

func TestSpreadingVisitsNoUnitOfAnAgent(t *testing.T) {
	const replicas = 1000
	target := &scheduler.Target{}
	for i := range replicas {
		target = target.With(replicaOf("web", "b", i, false))
	}
	target = target.With(replicaOf("web", "b", replicas, true)).With(replicaOf("web", "a", 0, false)).With(replicaOf("db", "b", 0, false))
	clear(target.Units) // a visit of any panics

	next := replicaOf("web", "b", replicas+1, false)
	require.EqualValues(t, 2*replicas+1, crowding(target, next), "one of an earlier revision counts, and none that is leaving")
	require.Equal(t, headcount{all: replicas + 1, staying: replicas}, spread{&dataPlaces{}}.membersOn(target, next))
}

func TestATriedUnitIsNotInItsOwnWay(t *testing.T) {
	target := (&scheduler.Target{}).With(replicaOf("web", "a", 0, false)).With(replicaOf("web", "a", 1, false))
	for number, others := range []int{1, 1, 2} {
		tried := replicaOf("web", "a", number, false)
		tried.Tried = true
		require.EqualValues(t, others, spread{&dataPlaces{}}.membersOn(target, tried).all)
	}
}
