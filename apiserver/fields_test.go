package apiserver_test

import (
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// gaugeSpec and gaugeStatus have one field of the type under test.
type gaugeSpec[T any] struct {
	V    T      `json:"v"`
	Note string `json:"note,omitempty"`
}

type gaugeStatus[T any] struct {
	V *T `json:"v,omitempty"`
}

// level is a number that is written as a word.
type level uint8

func (l level) MarshalText() ([]byte, error) {
	return []byte(strings.Repeat("very ", int(l)) + "high"), nil
}

func (l *level) UnmarshalText(text []byte) error {
	*l = level(strings.Count(string(text), "very "))
	return nil
}

// digest is an array that is written as a word, as UUIDs are.
type digest [4]byte

func (d digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

func (d *digest) UnmarshalText(text []byte) error {
	if n := hex.DecodedLen(len(text)); n != len(d) {
		return fmt.Errorf("want %d bytes, got %d", len(d), n)
	}
	_, err := hex.Decode(d[:], text)
	return err
}

// hidden keeps all of its state in an unexported map.
type hidden struct{ all map[string]bool }

func (n hidden) MarshalJSON() ([]byte, error) { return json.Marshal(n.all) }

func (n *hidden) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &n.all) }

type quoted struct {
	N int `json:"n,string"`
}

type base struct {
	Tags []string `json:"tags"`
}

type embeds struct {
	base
	At time.Time `json:"at"`
}

// TestFieldTypes passes application kinds with fields of many types through every path that writes and reads objects.
func TestFieldTypes(t *testing.T) {
	testenv.Long(t)
	tryField[bool](t, "bool", `true`, `false`)
	tryField[int8](t, "int8", `-5`, `6`)
	tryField[uint8](t, "uint8", `5`, `6`)
	tryField[uint](t, "uint", `5`, `6`)
	tryField[uint64](t, "uint64", `5`, `9223372036854775807`)
	tryField[float32](t, "float32", `1.1`, `2.7`)
	tryField[float64](t, "float64", `3`, `1e300`)
	tryField[[2]int](t, "array", `[1,2]`, `[1,3]`)
	tryField[[3]byte](t, "array of bytes", `[1,2,3]`, `[1,3,3]`)
	tryField[[][]string](t, "lists", `[["a"],["b","c"]]`, `[["a"]]`)
	tryField[[]byte](t, "bytes", `"aGk="`, `"aGo="`)
	tryField[**int](t, "pointers", `5`, `6`)
	tryField[any](t, "interface", `{"a":[1,2.5,"x"]}`, `"b"`)
	tryField[map[string]any](t, "map of anything", `{"a":[1,2.5,"x"]}`, `{"a":null}`)
	tryField[map[int]string](t, "map by numbers", `{"80":"http"}`, `{"80":"web"}`)
	tryField[map[level]string](t, "map by texts", `{"very high":"x"}`, `{"very high":"y"}`)
	tryField[time.Time](t, "time", `"2024-01-01T00:00:00.5Z"`, `"2024-01-01T00:00:00.5+01:00"`)
	tryField[*time.Time](t, "pointer to a time", `"2024-01-01T00:00:00Z"`, `"2025-01-01T00:00:00Z"`)
	tryField[time.Duration](t, "duration", `5000`, `6000`)
	tryField[level](t, "text", `"very high"`, `"high"`)
	tryField[[]level](t, "list of texts", `["very high"]`, `["high"]`)
	tryField[digest](t, "array as a text", `"00ff0102"`, `"00ff0103"`)
	tryField[netip.Addr](t, "address", `"10.0.0.1"`, `"fe80::1%eth0"`)
	tryField[[]netip.Prefix](t, "prefixes", `["10.0.0.0/8"]`, `["10.0.0.0/9"]`)
	tryField[net.IP](t, "IP", `"10.0.0.1"`, `"10.0.0.2"`)
	tryField[*big.Int](t, "big number", `5`, `-6`)
	tryField[hidden](t, "hidden fields", `{"a":true}`, `{"a":false}`)
	tryField[quoted](t, "quoted number", `{"n":"5"}`, `{"n":"6"}`)
	tryField[embeds](t, "embedded", `{"tags":["a"],"at":"2024-01-01T00:00:00Z"}`, `{"tags":["b"],"at":"2024-01-01T00:00:00Z"}`)
	tryField[json.Number](t, "JSON number", `15`, `1.5`)
	tryField[json.RawMessage](t, "raw JSON", `{"a":[1]}`, `[2]`)
	tryField[corev1.PodTemplateSpec](t, "built-in", `{"metadata":{"labels":{"a":"b"}},"spec":{"containers":[{"name":"a","resources":{"limits":{"cpu":"1"}}}]}}`,
		`{"metadata":{"labels":{"a":"c"}},"spec":{"containers":[{"name":"a","resources":{"limits":{"cpu":"2"}}}]}}`)
}

// tryField tries a field of type T, whose values are given in JSON, in process and over HTTPS.
func tryField[T any](t *testing.T, name, first, second string) {
	gauges := kind.Must(kind.Define[gaugeSpec[T], gaugeStatus[T]]("lab.example.com/v1", "Gauge"))
	s, local := start(t, func(cfg *apiserver.Config) {
		cfg.Kinds = append(cfg.Kinds, gauges.Kind())
		cfg.Authenticator = authn.Tokens(map[string]authn.User{"secret": authn.System("admin")})
	})
	server := httptest.NewTLSServer(s)
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	remote, err := https.New(https.Config{Server: server.URL, CAData: ca, Token: "secret"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, remote.Close()) })
	for place, c := range map[string]client.Client{"local": local, "remote": remote} {
		t.Run(name+"/"+place, func(t *testing.T) { writeField(t, client.For(c, gauges), gauges, place, first, second) })
	}
}

func writeField[T any](t *testing.T, c client.Typed[*kind.Object[gaugeSpec[T], gaugeStatus[T]]], gauges kind.Type[*kind.Object[gaugeSpec[T], gaugeStatus[T]]], name, first, second string) {
	ctx := t.Context()
	type gauge = *kind.Object[gaugeSpec[T], gaugeStatus[T]]
	value := func(text string) (v T) {
		require.NoError(t, json.Unmarshal([]byte(text), &v))
		return v
	}
	has := func(want string) gauge {
		g, err := c.Get(ctx, "default", name)
		require.NoError(t, err)
		got, err := json.Marshal(g.Spec.V)
		require.NoError(t, err)
		require.JSONEq(t, want, string(got))
		return g
	}
	obj := gauges.New()
	obj.Namespace, obj.Name, obj.Spec.V = "default", name, value(first)
	created, err := c.Create(ctx, obj, client.ManagedBy("author"))
	require.NoError(t, err)
	revision, err := strconv.ParseInt(created.ResourceVersion, 10, 64)
	require.NoError(t, err)
	events, err := c.Watch(ctx, client.InNamespace("default"), client.FromRevision(revision))
	require.NoError(t, err)
	defer func() { require.NoError(t, events.Close()) }()

	same, err := c.Update(ctx, gauges.Copy(has(first)))
	require.NoError(t, err)
	require.Equal(t, created.ResourceVersion, same.ResourceVersion, "an update without a change")
	_, err = c.Mutate(ctx, "default", name, func(g gauge) error { g.Labels = map[string]string{"a": "b"}; return nil })
	require.NoError(t, err)
	require.Equal(t, int64(1), has(first).Generation)
	_, err = c.Mutate(ctx, "default", name, func(g gauge) error { g.Spec.V = value(second); return nil }, client.ManagedBy("author"))
	require.NoError(t, err)
	require.Equal(t, int64(2), has(second).Generation)
	_, err = c.Patch(ctx, "default", name, types.MergePatchType, []byte(`{"spec":{"note":"patched"}}`))
	require.NoError(t, err)
	_, err = c.MutateStatus(ctx, "default", name, func(g gauge) error { g.Status.V = new(value(first)); return nil })
	require.NoError(t, err)
	status, err := json.Marshal(has(second).Status.V)
	require.NoError(t, err)
	require.JSONEq(t, first, string(status))

	manifest := func(v string) []byte {
		return fmt.Appendf(nil, `{"apiVersion":"lab.example.com/v1","kind":"Gauge","metadata":{"name":%q},"spec":{"v":%s}}`, name, v)
	}
	for _, manager := range []string{"one", "one", "other"} { // all of them apply the existing value
		_, err = c.Patch(ctx, "default", name, types.ApplyYAMLPatchType, manifest(second), client.ManagedBy(manager))
		require.NoError(t, err, manager)
		obj.Spec.V = value(second)
		_, err = c.Apply(ctx, obj, client.ManagedBy(manager+" in Go"), client.WithZero("spec.v"))
		require.NoError(t, err, manager)
	}
	has(second)
	_, err = c.Patch(ctx, "default", name, types.ApplyYAMLPatchType, manifest(first), client.ManagedBy("other"))
	require.True(t, apierrors.IsConflict(err), "%v", err)
	_, err = c.Patch(ctx, "default", name, types.ApplyYAMLPatchType, manifest(first), client.ManagedBy("other"), client.Force())
	require.NoError(t, err)
	last := has(first)

	list, err := c.List(ctx, client.InNamespace("default"))
	require.NoError(t, err)
	require.NotEmpty(t, list.Items)
	for {
		e, err := events.Next(ctx)
		require.NoError(t, err)
		if e.Object.GetResourceVersion() == last.ResourceVersion {
			break
		}
	}
}
