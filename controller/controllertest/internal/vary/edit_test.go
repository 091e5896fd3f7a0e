package vary

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func parse(t testing.TB, text string) (out Object) {
	t.Helper()
	var tree any
	require.NoError(t, yaml.Unmarshal([]byte(text), &tree))
	require.NoError(t, convert(tree, &out))
	return out
}

func schemaOf(t testing.TB, k *kind.Kind) *Schema {
	t.Helper()
	s, err := SchemaOf(k)
	require.NoError(t, err)
	return s
}

// custom returns the schema of a CRD with these properties in its spec.
func custom(t testing.TB, properties string) *Schema {
	properties = strings.NewReplacer("STRING", "{type: string}", "BOOL", "{type: boolean}", "INT", "{type: integer}",
		"MAP", "{type: object, additionalProperties: {type: string}}", "OBJECT", "type: object, properties:").Replace(properties)
	data := encode(parse(t, "{type: object, properties: {spec: {type: object, properties: {"+properties+"}}}}"))
	return schemaOf(t, &kind.Kind{Schema: func() []byte { return []byte(data) }})
}

// describe returns a line for each edit, and checks what holds for all edits.
func describe(t *testing.T, sample Object, edits []*Edit) (lines []string) {
	t.Helper()
	for i, e := range edits {
		value := strings.ReplaceAll(encode(e.New), `"`, "")
		line := strings.TrimPrefix(e.Path, "spec.") + "=" + value + []string{" guessed", "", " colliding", " given"}[e.Origin]
		from := sample
		if e.After != nil {
			after := slices.Index(edits[:i], e.After)
			require.NotEqual(t, -1, after, line)
			from, line = e.After.To, fmt.Sprint(line, " after ", after)
		}
		require.Equal(t, from, e.From, line)
		require.NotEqual(t, e.From, e.To, line)
		lines = append(lines, line)
	}
	return lines
}

func rejecting(text string) func(Object) error {
	return func(o Object) error {
		defer clear(o)
		if strings.Contains(encode(o), text) {
			return errors.New("denied")
		}
		return nil
	}
}

func TestEdits(t *testing.T) {
	type values = map[string][]any
	for _, c := range []struct {
		name, schema, spec, want, skipped string
		cfg                               Config
	}{
		{name: "replicas", schema: "replicas: INT", spec: "replicas: 3", want: "replicas=4; replicas=0; replicas=1; replicas=null"},
		{name: "bounds", schema: "a: {type: integer, minimum: 10, maximum: 20, multipleOf: 5}", want: "a=10; a=15 after 0"},
		{name: "default", schema: "a: {type: boolean, default: true}", want: "a=false; a=true after 0"},
		{name: "enum", schema: "a: {type: string, enum: [p, q, r]}", spec: "a: q", want: "a=p; a=r; a=null"},
		{name: "pattern", schema: "a: {type: string, pattern: '^Z[0-9]{2}$'}", want: "a=Z11 guessed; a=Z22 guessed after 0"},
		{name: "ports", schema: "port: INT, nodePort: INT", spec: "port: 80, nodePort: 30101",
			want: "nodePort=30102; port=18104; nodePort=null; port=null"},
		{name: "reference", schema: "secretName: STRING, aRef: {OBJECT {name: STRING}}", spec: "secretName: s, aRef: {name: r}",
			want: "aRef=null; secretName=null", skipped: "spec.aRef.name"},
		{name: "absent gate", schema: "a: {OBJECT {enabled: BOOL, b: BOOL}}",
			want: "a={}; a.enabled=true after 0; a.b=true after 1; a.b=false after 2; a.enabled=false after 1"},
		{name: "closed gate", schema: "enabled: BOOL, b: BOOL", spec: "enabled: false, b: true",
			want: "enabled=true; b=false after 0; b=null after 0; enabled=null"},
		{name: "guessed sibling", schema: "a: {required: [s], OBJECT {s: STRING, b: BOOL}}",
			want: "a={s:alpha} guessed; a.b=true guessed after 0; a.b=false guessed after 1; a.s=alphax guessed after 0"},
		{name: "labels", schema: "labels: MAP", cfg: Config{SelectorKeys: []string{"app"}},
			want: "labels={vary_a:alpha,vary_b:bravo,vary_c:alpha,vary_d:bravo}; labels={app:colliding} colliding; " +
				"labels.vary_d=null after 0; labels.vary_a=alphax after 0"},
		{name: "list", schema: "a: {type: array, items: {required: [port], OBJECT {port: INT}}}", spec: "a: [{port: 80}]",
			want: "a=[{port:80},{port:18107}]; a[].port=18109; a=null; a=[{port:18107}] after 0"},
		{name: "pause", schema: "paused: BOOL", want: "paused=true guessed; paused=false guessed after 0"},
		{name: "known list", schema: "pullSecrets: {type: array, items: {OBJECT {name: STRING}}}", spec: "pullSecrets: [{name: a}]",
			want:    "pullSecrets=[{name:a},{name:vary-a}]; pullSecrets=null; pullSecrets=[{name:vary-a}] after 0",
			skipped: "spec.pullSecrets[].name"},
		{name: "mount", schema: "a: {type: array, items: {OBJECT {name: STRING, mountPath: STRING, subPath: STRING}}}", skipped: "spec.a"},
		{name: "budget", schema: "minAvailable: INT, maxUnavailable: INT", spec: "minAvailable: 1",
			want: "minAvailable=2; minAvailable=null", skipped: "spec.maxUnavailable"},
		{name: "rejected", schema: "a: BOOL", cfg: Config{Accept: rejecting("true")}, want: "a=false"},
		{name: "turns", schema: "a: {OBJECT {p: BOOL, q: BOOL}}, b: {OBJECT {p: BOOL}}", spec: "a: {p: true, q: true}, b: {p: true}",
			cfg: Config{PresentOnly: true}, want: "a.p=false; b.p=false; a.q=false"},
		{name: "given", schema: "a: BOOL, z: INT", cfg: Config{Values: values{"spec.z": {7, uint8(8)}, "spec.unknown": {1}}},
			want: "z=7 given; z=8 given after 0; a=true; a=false after 2"},
		{name: "given below a gate", schema: "a: {OBJECT {enabled: BOOL, b: INT}}", cfg: Config{Values: values{"spec.a.b": {7}}},
			want: "a={}; a.enabled=true after 0; a.b=7 given after 1; a.enabled=false after 1"},
		{name: "given and required", schema: "a: {required: [s], OBJECT {s: STRING, b: BOOL}}",
			cfg:  Config{Values: values{"spec.a.s": {"v"}}},
			want: "a.s=v given; a.b=true after 0; a.b=false after 1"},
		{name: "given key", schema: "a: MAP", cfg: Config{PresentOnly: true, Values: values{"spec.a.b.c": {"v"}}}, want: "a.b.c=v given"},
		{name: "left alone", schema: "a: {OBJECT {b: INT}}", spec: "a: {b: 1}",
			cfg: Config{Values: values{"spec.a.b": {}}}, skipped: "spec.a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			sample := parse(t, "spec: {"+c.spec+"}")
			edits, skipped, err := Edits(sample, custom(t, c.schema), c.cfg)
			require.NoError(t, err)
			require.Equal(t, c.want, strings.Join(describe(t, sample, edits), "; "))
			require.Equal(t, c.skipped, strings.Join(skipped, "; "))
		})
	}
}

func TestBadValues(t *testing.T) {
	for want, v := range map[string]any{`spec.a: the value "bad" is rejected: denied`: "bad", "cannot be encoded": func() {}} {
		_, _, err := Edits(nil, custom(t, "a: STRING"), Config{Values: map[string][]any{"spec.a": {v}}, Accept: rejecting("bad")})
		require.ErrorContains(t, err, want)
	}
}

func TestSecret(t *testing.T) {
	sample := parse(t, `{metadata: {name: s, labels: {a: b}}, type: Opaque, immutable: false,
  data: {password: YQ==, binary: /w==}, stringData: {log.level: info}}`)
	edits, skipped, err := Edits(sample, schemaOf(t, kind.Secret.Kind()), Config{PresentOnly: true})
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"data.password=YXg=", "metadata.labels.a=bx", "stringData.log.level=debug"},
		describe(t, sample, edits))
	require.Equal(t, []string{"data.binary"}, skipped)
}

func TestRecursiveKindIsBounded(t *testing.T) {
	type tree struct {
		Left, Middle, Right *tree
		Children            []tree `json:"children,omitempty"`
		Port                *int
	}
	schema := schemaOf(t, kind.Must(kind.Define[tree, struct{}]("example.test/v1", "Tree")).Kind())
	edits, skipped, err := Edits(Object{}, schema, Config{})
	require.NoError(t, err)
	require.Len(t, edits, maxEdits)
	require.NotEmpty(t, skipped)
	again, _, err := Edits(Object{}, schema, Config{})
	require.NoError(t, err)
	require.Equal(t, describe(t, Object{}, edits), describe(t, Object{}, again))
}

func BenchmarkLargeCRD(b *testing.B) {
	properties := "a: STRING, b: INT, c: MAP, d: BOOL"
	for range 8 { // 1.2 MB of JSON
		properties = fmt.Sprintf("p: {OBJECT {%s}}, q: {OBJECT {%[1]s}}, r: {OBJECT {%[1]s}}", properties)
	}
	schema := custom(b, properties)
	for b.Loop() {
		_, _, err := Edits(Object{}, schema, Config{})
		require.NoError(b, err)
	}
}
