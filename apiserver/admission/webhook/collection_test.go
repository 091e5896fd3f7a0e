package webhook_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const collectionSize = 40

// fill creates ConfigMaps 00, 01 and so on. Every tenth has the label guarded.
func (p *plane) fill() {
	for i := range collectionSize {
		labels := "{}"
		if i%10 == 9 {
			labels = "{guarded: x}"
		}
		p.apply(fmt.Sprintf(`{apiVersion: v1, kind: ConfigMap, metadata: {name: "%02d", namespace: shop, labels: %s}}`, i, labels))
	}
}

func (p *plane) configMaps() int {
	page, err := p.client.Do(p.t.Context(), &client.Request{Verb: client.List, Kind: kind.ConfigMap.Kind(), Namespace: "shop"})
	if !assert.NoError(p.t, err) {
		return -1
	}
	return len(page.Items)
}

func (p *plane) deleteAll() error {
	_, err := p.client.Do(p.t.Context(), &client.Request{Verb: client.DeleteCollection, Kind: kind.ConfigMap.Kind(), Namespace: "shop"})
	return err
}

func TestDeleteCollectionShowsWebhooksOneDeleteAtATime(t *testing.T) {
	for _, phase := range []string{"Mutating", "Validating"} {
		for selector, calls := range map[string]int{"{}": 30, "{matchLabels: {guarded: x}}": 3} {
			synctest.Test(t, func(t *testing.T) {
				p := start(t)
				p.fill()
				var mu sync.Mutex
				var seen, want []string
				p.respond("keep", func(r *admissionv1.AdmissionRequest, a *admissionv1.AdmissionResponse) {
					var old metav1.PartialObjectMetadata
					assert.NoError(t, json.Unmarshal(r.OldObject.Raw, &old))
					left := p.configMaps()
					a.Allowed = left > 11
					mu.Lock()
					defer mu.Unlock()
					seen = append(seen, fmt.Sprintf("%s of %d", old.Name, left))
				})
				p.hooks(phase, "keep", "keep objectSelector: "+selector)
				require.ErrorContains(t, p.deleteAll(), "denied the request")
				for step, i := 30/calls, 30/calls-1; i < 30; i += step {
					want = append(want, fmt.Sprintf("%02d of %d", i, collectionSize-i))
				}
				require.Equal(t, want, seen, "%s %s", phase, selector)
				require.Equal(t, 11, p.configMaps())
			})
		}
	}
}

func TestDeleteCollectionStopsAtTheFirstRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := start(t, admission.Plugin{Name: "keep", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Verb == client.Delete && r.Name >= "20" && r.Name <= "22" {
				return admission.Forbidden(r, "keep "+r.Name)
			}
			return nil
		}})
		p.fill()
		require.ErrorContains(t, p.deleteAll(), "keep 20")
		require.Equal(t, 20, p.configMaps())
	})
}

func TestUnobservedDeletesOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		p := start(t, admission.Plugin{Name: "hold", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Verb == client.Delete {
				r.OnWritten(func(int64) { <-finish })
			}
			return nil
		}})
		p.fill()
		p.hooks("Validating", "others", "a objectSelector: {matchLabels: {a: b}}", "b namespaceSelector: {matchLabels: {a: b}}")
		done := make(chan error)
		go func() { done <- p.deleteAll() }()
		synctest.Wait()
		assert.Equal(t, collectionSize-16, p.configMaps())
		close(finish)
		require.NoError(t, <-done)
		require.Zero(t, p.configMaps())
	})
}
