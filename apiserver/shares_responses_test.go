package apiserver_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/shares"
)

func TestUnreadResponsesWaitForTheirTurn(t *testing.T) {
	for name, path := range map[string]string{"watch": sharedWatch, "list": sharedMaps, "get": sharedMaps + "/large0"} {
		t.Run(name, func(t *testing.T) {
			eachProtocol(t, "HTTP2", shares.Config{Memory: 512 << 20, Connections: 100}, func(t *testing.T, b *budgeted) {
				b.createLarge(2)
				_, err := client.For(b.local, kind.ConfigMap).Create(t.Context(), &corev1.ConfigMap{
					ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "small"},
				})
				require.NoError(t, err)
				c := b.client(1 << 10)
				b.open(c, "alice", "/livez") // so that all use one connection
				for range 12 {
					go b.send(c, "alice", path) //nolint:errcheck // it is never read
				}
				// Of 8 MiB, alice may have 6. A response counts as 1 MiB until it is encoded, so up to six begin together, and
				// each of these then takes less than 2 MiB.
				usage := b.metric("usage_ratio", "responses")
				require.Greater(t, usage, 5.0/8)
				require.Less(t, usage, 6*2.0/8)
				begun := time.Now()
				b.served("bob", sharedMaps)
				b.served("admin", sharedMaps)
				b.served("alice", sharedMaps+"/small")
				body := `{"metadata":{"name":"written"},"data":{"a":"` + strings.Repeat("x", 10<<10) + `"}}`
				write, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://api"+sharedMaps, strings.NewReader(body))
				require.NoError(t, err)
				write.Header.Set("Authorization", "Bearer alice")
				written, err := b.client(0).Do(write)
				require.NoError(t, err)
				require.NoError(t, written.Body.Close())
				require.Equal(t, http.StatusCreated, written.StatusCode)
				require.Zero(t, time.Since(begun))

				b.served("alice", sharedMaps)
				require.Positive(t, b.metric("hits_total", "responses"), "stalled responses gave way to it")
			})
		})
	}
}

func TestSlowResponsesEndWhenMemoryIsShort(t *testing.T) {
	eachProtocol(t, "HTTP2", shares.Config{Memory: 512 << 20, Connections: 100}, func(t *testing.T, b *budgeted) {
		b.createLarge(3)
		c := b.client(16 << 10)
		_, quiet := b.open(c, "alice", sharedWatch+"&fieldSelector=metadata.name=later")
		var ended atomic.Int32
		var readers sync.WaitGroup
		for _, path := range []string{sharedWatch, sharedMaps} {
			_, body := b.open(c, "alice", path)
			readers.Go(func() {
				defer ended.Add(1)
				for {
					if _, err := io.CopyN(io.Discard, body, 16<<10); err != nil {
						return
					}
					time.Sleep(time.Second / 2)
				}
			})
		}
		time.Sleep(20 * time.Second)
		require.Zero(t, ended.Load())
		b.heap.Store(400 << 20)
		time.Sleep(5 * time.Second)
		require.EqualValues(t, 2, ended.Load())
		readers.Wait()

		b.served("alice", sharedMaps)
		_, err := client.For(b.local, kind.ConfigMap).Create(t.Context(), &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "later"},
		})
		require.NoError(t, err)
		var event metav1.WatchEvent
		require.NoError(t, json.NewDecoder(quiet).Decode(&event))
		require.Equal(t, "ADDED", event.Type)
	})
}

// With a window of one byte, a handler can return while its small response remains in the server.
func TestUnreadSmallResponsesAreCharged(t *testing.T) {
	eachProtocol(t, "HTTP2", shares.Config{Memory: 32 << 20, Connections: 100}, func(t *testing.T, b *budgeted) {
		c, outcomes := b.client(1), map[int]int{}
		for range 60 {
			resp, err := b.send(c, "alice", sharedMaps) //nolint:bodyclose // it is never read
			if err != nil {
				outcomes[0]++
				continue
			}
			outcomes[resp.StatusCode]++
		}
		require.Equal(t, map[int]int{http.StatusOK: 11, http.StatusTooManyRequests: 21, 0: 28}, outcomes)
		b.served("", "/livez")
		b.served("bob", sharedMaps)
	})
}
