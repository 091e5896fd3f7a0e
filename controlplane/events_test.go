package controlplane_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// restartWith starts the host a, or starts it again.
func (f *fleet) restartWith(adjust func(*controlplane.Config)) *plane {
	if p := f.planes["a"]; p != nil {
		require.NoError(f.t, p.stop())
	}
	f.adjust = func(_ string, cfg *controlplane.Config) { adjust(cfg) }
	p := f.start("a", controlplane.JoinConfig{})
	require.NoError(f.t, p.ready())
	return p
}

func eventTTL(ttl time.Duration) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) { cfg.EventTTL = ttl }
}

func (p *plane) recordEvent(t *testing.T, name string, size int) {
	_, err := client.For(p.Client(), kind.Event).Create(t.Context(), &corev1.Event{
		ObjectMeta:     metav1.ObjectMeta{Namespace: "default", Name: name},
		InvolvedObject: corev1.ObjectReference{Namespace: "default"},
		Message:        strings.Repeat("x", size),
	})
	require.NoError(t, err)
}

func (p *plane) eventsAfter(t *testing.T, wait time.Duration) (names []string) {
	time.Sleep(wait)
	page, err := client.For(p.Client(), kind.Event).List(t.Context(), client.InNamespace("default"))
	require.NoError(t, err)
	for _, e := range page.Items {
		names = append(names, e.Name)
	}
	return names
}

func TestEventsLastForTheirTTL(t *testing.T) {
	hook := func(cfg *controlplane.Config) {
		cfg.APIServer = func(c *apiserver.Config) { c.EventTTL = 2 * time.Hour }
	}
	for ttl, adjust := range map[time.Duration]func(*controlplane.Config){
		time.Minute: eventTTL(time.Minute), time.Hour: eventTTL(0), 2 * time.Hour: hook, 3 * time.Hour: eventTTL(3 * time.Hour),
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newFleet(t).restartWith(adjust)
			p.recordEvent(t, "e", 0)
			require.Equal(t, []string{"e"}, p.eventsAfter(t, ttl-10*time.Second), ttl)
			require.Empty(t, p.eventsAfter(t, 20*time.Second), ttl)
		})
	}
}

func TestARestartDoesNotProlongEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		p := f.restartWith(eventTTL(time.Hour))
		p.recordEvent(t, "once", 0)
		p.recordEvent(t, "repeated", 0)
		time.Sleep(50 * time.Minute)
		_, err := client.For(p.Client(), kind.Event).Mutate(t.Context(), "default", "repeated", func(e *corev1.Event) error {
			e.Count, e.LastTimestamp = 2, metav1.Now()
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, []string{"repeated"}, f.restartWith(eventTTL(time.Hour)).eventsAfter(t, 16*time.Minute))
	})
}

func TestAShorterTTLAppliesToStoredEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.restartWith(eventTTL(24*time.Hour)).recordEvent(t, "e", 0)
		require.Empty(t, f.restartWith(eventTTL(time.Minute)).eventsAfter(t, 6*time.Minute))
	})
}

func TestOldEventsTakeAnEighthOfTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFleet(t).restartWith(func(cfg *controlplane.Config) { cfg.EventTTL, cfg.StorageQuota = 24*time.Hour, 8*mib })
		for i := range 5 {
			p.recordEvent(t, fmt.Sprint("e", i), 200_000) // which it takes twice
			time.Sleep(time.Second)
		}
		require.Len(t, p.eventsAfter(t, 59*time.Minute), 5)
		require.Equal(t, []string{"e3", "e4"}, p.eventsAfter(t, 10*time.Minute))
	})
}

func TestEventTTLIsChecked(t *testing.T) {
	for _, ttl := range []time.Duration{-time.Hour, time.Second - 1, 365*24*time.Hour + 1} {
		_, err := controlplane.New(controlplane.Config{EventTTL: ttl})
		require.EqualError(t, err, fmt.Sprintf("keelson: EventTTL: %s, want between a second and a year, or 0 for an hour", ttl))
	}
}
