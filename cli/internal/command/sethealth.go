package command

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// unreadySets describes the sets that are not ready, other than those that are only changing. A user who may not list them gets none.
func (r *remote) unreadySets(ctx context.Context) (described []string) {
	for _, k := range r.setKinds() {
		page, _ := client.For(r.client, kind.Untyped(k)).List(ctx, client.Cached())
		for _, obj := range page.Items {
			set, err := asAnySet(obj)
			if err != nil || isRegularArray(set) {
				continue
			}
			switch reason := whyNotReady(set); reason {
			case "", agentapi.RollingOut, agentapi.Scaling, agentapi.WaitingForBusy, agentapi.Paused:
			default:
				described = append(described, fmt.Sprintf("%s (%s)", describe(k, obj), printable(reason)))
			}
		}
	}
	return described
}

// whyNotReady returns the reason of the condition Ready if that is false for the current spec, or "".
func whyNotReady(set *anySet) string {
	c := meta.FindStatusCondition(set.Status.Conditions, agentapi.Ready)
	if !meta.IsStatusConditionFalse(set.Status.Conditions, agentapi.Ready) || c.ObservedGeneration != set.Generation {
		return ""
	}
	return c.Reason
}
