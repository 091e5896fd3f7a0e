package kubelet

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type token struct {
	value   string
	renewAt time.Time // at 80% of its lifetime
	end     time.Time
	jumps   int64 // volumes.clockJumps when it was last requested
}

// tokenRetry is how long a token that could not be renewed in time is kept before the next try.
const tokenRetry = 30 * time.Second

// token returns a token of the pod's service account for a purpose. It is requested from the API server, and renewed when most of its
// lifetime has passed.
func (v *volumes) token(ctx context.Context, pod *corev1.Pod, purpose string, src *corev1.ServiceAccountTokenProjection) (token, error) {
	key := path.Join(string(pod.UID), purpose)
	v.mu.Lock()
	t, ok := v.tokens[key]
	v.mu.Unlock()
	if now, jumps := time.Now(), v.clockJumps.Load(); !ok || !now.Before(t.renewAt) || t.jumps != jumps {
		fresh, err := v.requestToken(ctx, pod, src)
		switch {
		case err == nil:
			t = fresh
		case ok && now.Before(t.end): // the API server may be down for a while: the pod keeps its token
			t.renewAt = now.Add(tokenRetry)
		default:
			return token{}, err
		}
		t.jumps = jumps
		v.mu.Lock()
		v.tokens[key] = t
		v.mu.Unlock()
	}
	return t, nil
}

func (v *volumes) requestToken(ctx context.Context, pod *corev1.Pod, src *corev1.ServiceAccountTokenProjection) (token, error) {
	account := cmp.Or(pod.Spec.ServiceAccountName, "default")
	seconds := int64(3600)
	if src.ExpirationSeconds != nil {
		seconds = *src.ExpirationSeconds
	}
	req := &authenticationv1.TokenRequest{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: account},
		Spec: authenticationv1.TokenRequestSpec{
			ExpirationSeconds: &seconds,
			BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID},
		},
	}
	if src.Audience != "" {
		req.Spec.Audiences = []string{src.Audience}
	}
	now := time.Now()
	resp, err := v.client.Do(ctx, &client.Request{
		Verb: client.Create, Kind: kind.ServiceAccount.Kind(), Subresource: "token",
		Namespace: pod.Namespace, Name: account, Object: req,
	})
	if err != nil {
		return token{}, fmt.Errorf("token of service account %s/%s: %w", pod.Namespace, account, err)
	}
	answer, ok := resp.Object.(*authenticationv1.TokenRequest)
	if !ok || answer.Status.Token == "" {
		return token{}, fmt.Errorf("token of service account %s/%s: the API server returned no token", pod.Namespace, account)
	}
	life := tokenLife(answer.Status.ExpirationTimestamp.Sub(now), time.Duration(seconds)*time.Second)
	return token{value: answer.Status.Token, renewAt: now.Add(life * 4 / 5), end: now.Add(life)}, nil
}

// tokenLife is how long a new token lasts. left is the time until its expiration by this node's clock. The API server may shorten what was
// requested, but a longer life, or almost none, means that its clock differs from the node's.
func tokenLife(left, requested time.Duration) time.Duration {
	if left < time.Minute || left > requested {
		return requested
	}
	return left
}
