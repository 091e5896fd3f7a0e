package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/unknownfields"
	"github.com/keelson-dev/keelson/internal/private"
)

// untyped implements [Typed]. Every package that uses Typed compiles its methods again, and wraps each for every type argument, so Typed
// has only its exported methods, and those only convert types.
type untyped struct {
	client Client
	kind   *kind.Kind
	zero   kind.Instance // a nil pointer of the type that returned objects must have; nil if any type will do
}

func (u untyped) request(verb Verb, namespace, name string, opts []Option) *Request {
	req := &Request{Verb: verb, Kind: u.kind, Namespace: namespace, Name: name}
	for _, o := range opts {
		o(req)
	}
	return req
}

func (u untyped) one(ctx context.Context, req *Request) (kind.Instance, error) {
	resp, err := u.do(ctx, req)
	if err != nil {
		return nil, err
	}
	return u.checked(req.Verb, resp.Object)
}

func (u untyped) checked(verb Verb, answer kind.Instance) (kind.Instance, error) {
	if answer == nil || (u.zero != nil && reflect.TypeOf(answer) != reflect.TypeOf(u.zero)) {
		return nil, fmt.Errorf("%s %s: the answer is a %T, want a %T", verb, u.kind, answer, u.zero)
	}
	return answer, nil
}

func (u untyped) get(ctx context.Context, namespace, name string, opts []Option) (kind.Instance, error) {
	g, ok := u.client.(Getter)
	if !ok {
		return u.one(ctx, u.request(Get, namespace, name, opts))
	}
	obj, err := g.Get(ctx, u.kind, namespace, name, opts...)
	if err != nil {
		return nil, err
	}
	return u.checked(Get, obj)
}

func (u untyped) list(ctx context.Context, opts []Option) (*Response, error) {
	if g, ok := u.client.(Getter); ok {
		return g.List(ctx, u.kind, opts...)
	}
	return u.client.Do(ctx, u.request(List, "", "", opts))
}

func (u untyped) watch(ctx context.Context, opts []Option) (Watcher, error) {
	return u.client.Watch(ctx, u.request(Watch, "", "", opts))
}

func (u untyped) create(ctx context.Context, obj kind.Instance, opts []Option) (kind.Instance, error) {
	return u.one(ctx, u.createRequest(obj, opts))
}

func (u untyped) update(ctx context.Context, subresource string, obj kind.Instance, opts []Option) (kind.Instance, error) {
	req := u.updateRequest(subresource, obj, opts)
	out, err := u.one(ctx, req)
	if original := private.Of(req).Original; original != nil && apierrors.IsInvalid(err) && original.IncludeZeros(u.kind, obj) {
		return u.one(ctx, u.updateRequest(subresource, obj, opts))
	}
	return out, err
}

func (u untyped) mutate(ctx context.Context, sub, namespace, name string, change func(kind.Instance) error,
	opts []Option,
) (kind.Instance, error) {
	var original unknownfields.Original
	keepUnknown := func(r *Request) { private.Of(r).Original = &original }
	for tries := 1; ; tries++ {
		old, err := u.get(ctx, namespace, name, []Option{keepUnknown})
		if err != nil {
			return old, err
		}
		obj := u.kind.Copy(old)
		if err := change(obj); err != nil {
			return old, err
		}
		if kind.Same(old, obj) {
			return old, nil
		}
		out, err := u.update(ctx, sub, obj, append(slices.Clip(opts), keepUnknown))
		if !apierrors.IsConflict(err) || tries == mutateTries || !pause(ctx, tries) {
			return out, err
		}
	}
}

// mutateTries bounds the retries after a conflict, so that the caller learns of an endless conflict.
const mutateTries = 64

// pause retries the first conflicts immediately, because another writer has just succeeded. After that it waits longer after each try, up
// to a fifth of a second, with jitter so that writers that have collided do not collide again. It reports whether ctx is still active.
func pause(ctx context.Context, tries int) bool {
	const atOnce = 8
	if tries <= atOnce {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(rand.N(min(time.Millisecond<<min(tries-atOnce, 10), 200*time.Millisecond)))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func (u untyped) patch(ctx context.Context, namespace, name string, pt types.PatchType, data []byte, opts []Option) (kind.Instance, error) {
	req := u.request(Patch, namespace, name, opts)
	req.PatchType, req.PatchData = pt, data
	return u.one(ctx, req)
}

func (u untyped) delete(ctx context.Context, verb Verb, namespace, name string, opts []Option) error {
	_, err := u.do(ctx, u.request(verb, namespace, name, opts))
	return err
}

func (u untyped) scale(ctx context.Context, namespace, name string, replicas int32, opts []Option) error {
	req := u.request(Update, namespace, name, opts)
	req.Subresource = "scale"
	req.Object = &autoscalingv1.Scale{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec:       autoscalingv1.ScaleSpec{Replicas: replicas},
	}
	_, err := u.do(ctx, req)
	return err
}
