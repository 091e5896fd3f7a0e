package podset

import (
	"context"
	"fmt"
	"slices"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ScaleOf returns the kind and the scale subresource of the object that ref refers to. If the API version in ref is not
// served, any served version of the kind is used. It returns an error if the kind, the object or the subresource does
// not exist.
func ScaleOf(ctx context.Context, c client.Client, kinds *kind.Set, namespace string, ref autoscalingv2.CrossVersionObjectReference) (*kind.Kind, *autoscalingv1.Scale, error) {
	gv, err := schema.ParseGroupVersion(ref.APIVersion)
	if err != nil {
		return nil, nil, err
	}
	k, ok := kinds.ByKind(gv.WithKind(ref.Kind))
	if !ok {
		all := kinds.All()
		i := slices.IndexFunc(all, func(k *kind.Kind) bool { return k.Group == gv.Group && k.Name == ref.Kind })
		if i < 0 {
			return nil, nil, fmt.Errorf("no kind %s is served in the group %q", ref.Kind, gv.Group)
		}
		k = all[i]
	}
	resp, err := c.Do(ctx, &client.Request{Verb: client.Get, Kind: k, Subresource: "scale", Namespace: namespace, Name: ref.Name})
	if err != nil {
		return nil, nil, err
	}
	scale, ok := resp.Object.(*autoscalingv1.Scale)
	if !ok {
		return nil, nil, fmt.Errorf("the scale of %s %s is a %T", ref.Kind, ref.Name, resp.Object)
	}
	return k, scale, nil
}
