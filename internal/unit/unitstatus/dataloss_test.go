package unitstatus_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

func TestDeletionCost(t *testing.T) {
	controlled := []metav1.OwnerReference{{UID: "set", Controller: new(true)}}
	member := map[string]string{agentapi.MemberAnnotation: "set"}
	claimed := map[string]string{agent.ClaimLabel: "claim"}
	own := &agent.DataStatus{Agent: "a", Created: true, Pinned: true}
	ofSet := &agent.DataStatus{Agent: "a", Created: true, Pinned: true, Set: "set"}
	for name, c := range map[string]struct {
		meta  metav1.ObjectMeta
		data  *agent.DataStatus
		costs bool
	}{
		"no data":               {},
		"no directory yet":      {data: &agent.DataStatus{Agent: "a", Pinned: true}},
		"its own":               {data: own, costs: true},
		"idle replica":          {meta: metav1.ObjectMeta{OwnerReferences: controlled}, data: &agent.DataStatus{Agent: "a", Created: true}},
		"busy replica":          {meta: metav1.ObjectMeta{OwnerReferences: controlled}, data: own, costs: true},
		"member":                {meta: metav1.ObjectMeta{OwnerReferences: controlled, Annotations: member}, data: ofSet},
		"member without a set":  {meta: metav1.ObjectMeta{Annotations: member}, data: ofSet},
		"per agent":             {meta: metav1.ObjectMeta{OwnerReferences: controlled}, data: ofSet},
		"per agent and claimed": {meta: metav1.ObjectMeta{OwnerReferences: controlled, Labels: claimed}, data: ofSet, costs: true},
		"per agent and no set":  {data: ofSet},
	} {
		cost := unitstatus.DeletionCost(&c.meta, &agent.UnitStatus{Keelson: &agent.ExtendedStatus{Data: c.data}})
		if c.costs {
			require.Contains(t, cost, "permanently removes its lasting data on a", name)
		} else {
			require.Empty(t, cost, name)
		}
	}
}
