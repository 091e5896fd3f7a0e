package footprint

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	goruntime "runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	yamlnode "go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protowire"
	registration "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

// allocated returns the bytes that f allocates, including garbage.
func allocated(f func()) int64 {
	var before, after goruntime.MemStats
	goruntime.ReadMemStats(&before)
	f()
	goruntime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// requireCovered checks that a decoder allocates at most three times the cost, which leaves out garbage such as outgrown slices.
func requireCovered(t *testing.T, cost int64, decode func()) {
	t.Helper()
	const slack = 256 << 10 // the decoders' caches, and other goroutines
	require.LessOrEqual(t, allocated(decode), 3*cost+slack)
}

// repeats is how often the fuzz targets repeat the middle of an input, so that a small input shows an expansion.
const repeats = 2000

func message(number protowire.Number, content ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), bytes.Join(content, nil))
}

func FuzzJSON(f *testing.F) {
	for _, seed := range [][3]string{
		{`{"spec":{"containers":[`, `0,`, `0]}}`},
		{`{"spec":{"\u0063ontainers":[`, `null,`, `{}]}}`},
		{`{"spec":{"volumes":[`, `{"rbd":{},"iscsi":{}},`, `[]]}}`},
		{`{"spec":{"containers":[`, `{"resources":{"limits":{"a":"1e999"}}},`, `"]"]}}`},
		{`{"metadata":{"managedFields":[`, `"\"",`, `0]}}`},
		{`{"a":[`, `{"":0},`, `0]}`},
	} {
		f.Add(seed[0], seed[1], seed[2])
	}
	var types Types
	f.Fuzz(func(t *testing.T, head, middle, tail string) {
		data := []byte(head + strings.Repeat(middle[:min(len(middle), 100)], repeats) + tail)
		if size := types.JSON(data, reflect.TypeFor[*corev1.Pod]()); size.Check() == nil {
			requireCovered(t, size.Cost(), func() { _, _ = kjson.UnmarshalStrict(data, &corev1.Pod{}) })
		}
		if size := types.JSON(data, nil); size.Check() == nil {
			requireCovered(t, size.Cost(), func() { _, _ = kjson.UnmarshalStrict(data, new(any)) })
		}
	})
}

// FuzzProtobuf repeats a field within the messages that path numbers.
func FuzzProtobuf(f *testing.F) {
	f.Add([]byte{2}, message(2))
	f.Add([]byte{2}, message(1, message(2, message(11))))
	f.Add([]byte{2, 14}, message(4, make([]byte, 50)))
	f.Add([]byte{2, 2, 8}, message(1, message(1, []byte("a")), message(2, message(1, []byte("1e-999")))))
	f.Add([]byte{1}, message(17))
	f.Add([]byte{3}, message(8))
	var types Types
	f.Fuzz(func(t *testing.T, path, field []byte) {
		data := bytes.Repeat(field[:min(len(field), 100)], repeats)
		for i := min(len(path), 8) - 1; i >= 0; i-- {
			data = message(protowire.Number(path[i]), data)
		}
		if size := types.Protobuf(data, reflect.TypeFor[*corev1.Pod]()); size.Check() == nil {
			requireCovered(t, size.Cost(), func() { _ = new(corev1.Pod).Unmarshal(data) })
		}
	})
}

func countNodes(n *yamlnode.Node) int {
	count := 1
	for _, child := range n.Content {
		count += countNodes(child)
	}
	return count
}

func FuzzYAML(f *testing.F) {
	for _, seed := range [][3]string{
		{"", "- a:\n", ""},
		{"a: [", "0,", "]"},
		{"{", "a,", "}"},
		{"[", "a: ,", "]"},
		{"", "? \n", ""},
		{"a: |\n  b\nc:\n", "- 1\n", ""},
		{"- a: |\n  b: [", "[],", "]\n"},
		{"- - |1\n    x\n", "  - {a}\n", ""},
		{"a: b\n  \"c\nd: [", "1,", "\"\"]"},
		{"a: it's # \"\nb: [", "1,", "]"},
		{"a: 'b''\n |'\nc: &x\n", " - *x\n", ""},
		{"a: |\u2028b: [", "1,", "]"},
		{"a: >-\r\n\r\n  x\r\nb:\r\n", "- !!str\r\n", "---\r\n"},
	} {
		f.Add(seed[0], seed[1], seed[2])
	}
	f.Fuzz(func(t *testing.T, head, middle, tail string) {
		data := []byte(head + strings.Repeat(middle[:min(len(middle), 50)], repeats/10) + tail)
		if !utf8.Valid(data) { // The server rejects it first.
			return
		}
		stream := YAML(data)
		var root yamlnode.Node
		if yamlnode.Unmarshal(data, &root) == nil {
			require.GreaterOrEqual(t, stream.Nodes, countNodes(&root))
		}
		if !stream.Aliases {
			requireCovered(t, stream.Cost(), func() { _, _ = yaml.YAMLToJSON(data) })
		}
	})
}

// TestYAMLNeverHidesNodes puts a long list into random YAML, and compares the count with the parser's.
func TestYAMLNeverHidesNodes(t *testing.T) {
	pieces := []string{
		"\n", "\n", "\n ", "\n  ", "\n   ", "\r\n", " ", "\t", "a", "é", "a: ", "b:", "- ", "-", ": ",
		"|", ">", "|1", "|2-", "'", `"`, `\`, "#", " #",
		"[", "]", "{", "}", ",", "&x ", "? ", "---", "...", "!t ",
	}
	list := "[" + strings.Repeat("1,", 50) + "]"
	random, parsed := rand.New(rand.NewPCG(1, 2)), 0
	for range 10_000 {
		var document []byte
		for i := range 2 {
			for range random.IntN(10 - 6*i) {
				document = append(document, pieces[random.IntN(len(pieces))]...)
			}
			document = append(document, list[:len(list)*(1-i)]...)
		}
		var root yamlnode.Node
		if yamlnode.Unmarshal(document, &root) == nil {
			parsed++
			require.GreaterOrEqual(t, YAML(document).Nodes, countNodes(&root), "%q", document)
		}
	}
	require.Greater(t, parsed, 1000)
}

func TestYAMLSkipsScalars(t *testing.T) {
	file := strings.Repeat(`{"a": [1, 2], "b": "*x"}, - c: d `, 100)
	for _, document := range []string{
		"data:\n  file: |\n    " + file + "\n\n    " + file + "\n  next: x\n",
		"---\r\n- a: >2-\r\n     " + file + "\r\n    " + file + "\r\n",
		"a: '" + file + "''\n  " + file + "'\n",
		"a: b # " + file + "\n",
		"a: one, [two]\n  - three, " + strings.Repeat("{four}, ", 100) + "\n",
		fmt.Sprintf(`{"data":{"file":%q}}`, file),
	} {
		_, err := yaml.YAMLToJSON([]byte(document))
		require.NoError(t, err)
		stream := YAML([]byte(document))
		require.Less(t, stream.Nodes, 16, "%.40s", document)
		require.False(t, stream.Aliases || stream.Markers, "%.40s", document)
	}
}

func TestQuantities(t *testing.T) {
	var types Types
	pod := reflect.TypeFor[*corev1.Pod]()
	// Before Kubernetes 1.38, a value beyond the largest suffix is written as another value.
	huge := resource.MustParse("1000E")
	writesHuge := huge.Equal(resource.MustParse(huge.String()))
	for text, ok := range map[string]bool{
		"100m": true, "1Ei": true, "2E": true, "1e1000": true, "1e1001": false, " 1E-999999999 ": false, "1e4294967295": false,
		strings.Repeat("1", 300): false, "999E": true, "1e21": true, "1000E": writesHuge, "-1000000P": writesHuge, "1000e1000": false,
	} {
		for _, size := range []Size{
			types.JSON([]byte(`{"spec":{"overhead":{"cpu":"`+text+`"}}}`), pod),
			types.JSON([]byte(`{"spec":{"volumes":[{"emptyDir":{"sizeLimit":`+text+`}}]}}`), pod),
			types.Protobuf(message(2, message(32, message(2, message(1, []byte(text))))), pod),
		} {
			require.Equal(t, ok, size.Check() == nil, text)
			require.Equal(t, !ok, IsMalformed(size.Check()), text)
		}
		require.NoError(t, types.JSON([]byte(`{"metadata":{"labels":{"commit":"`+text+`"}}}`), pod).Check(), "only a quantity is one")
	}
}

func TestProtobufThatDecodersMisread(t *testing.T) {
	var types Types
	overflowing := protowire.AppendBytes(protowire.AppendVarint(nil, (1<<32+2)<<3|2), message(2))
	pod := &corev1.Pod{}
	require.NoError(t, pod.Unmarshal(overflowing))
	require.Len(t, pod.Spec.Containers, 1, "the decoder truncates the field's number")
	require.ErrorIs(t, types.Protobuf(overflowing, reflect.TypeOf(pod)).Check(), errMalformed)

	extra := message(2, message(5, message(2, bytes.Repeat(message(1), 200_000))))
	require.ErrorContains(t, types.Protobuf(extra, reflect.TypeFor[authorizationv1.SubjectAccessReview]()).Check(), "MiB of memory")
}

func TestDepth(t *testing.T) {
	var types Types
	nested := func(depth int) string { return strings.Repeat(`{"a":`, depth-1) + "{}" + strings.Repeat("}", depth-1) }
	require.NoError(t, types.JSON([]byte(nested(MaxDepth)), nil).Check())
	require.ErrorContains(t, types.JSON([]byte(nested(MaxDepth+1)), nil).Check(), "nested too deeply")
	require.ErrorContains(t, types.JSON(bytes.Repeat([]byte("["), 1<<20), nil).Check(), "nested too deeply")
	require.NoError(t, types.JSON([]byte(`{"metadata":{"managedFields":[{"fieldsV1":`+nested(MaxDepth)+`}]}}`), nil).Check())

	revision := types.Protobuf(message(2, message(1, []byte(nested(MaxDepth)))), reflect.TypeFor[appsv1.ControllerRevision]())
	require.ErrorContains(t, revision.Check(), "nested too deeply")
	require.NoError(t, revision.CheckGrowth(revision))
}

func TestPatternsThatIgnoreCase(t *testing.T) {
	for _, wide := range []string{"[B-\U0001E942]", `[B-\x{1E942}]`} {
		require.Less(t, Pattern(strings.Repeat(wide, 500)), int64(MaxCost/16))
		require.Greater(t, Pattern("(?si)"+strings.Repeat(wide, 500)), int64(MaxCost))
	}
	require.Less(t, Pattern(`(?i)^[a-zа-я\x{00A0}-\x{D7FF}-]{1,63}$`), int64(MaxCost/400))
}

func TestJSONInKeysOfManagedFields(t *testing.T) {
	var types Types
	check := func(key string) error { return types.JSON([]byte(`{"fieldsV1":{"`+key+`":{}}}`), nil).Check() }
	require.NoError(t, check("v:"+strings.Repeat("a", 1<<20)))
	for _, prefix := range []string{"v:", "k:", `\u0076:`, `v\u003a`} {
		require.Error(t, check(prefix+"["+strings.Repeat("{},", 300_000)+"0]"), prefix)
		require.Error(t, check(prefix+"["+strings.Repeat(`0\u002c`, 300_000)+"0]"), prefix)
	}
}

func TestExpressions(t *testing.T) {
	policy := func(n int, expression string) *registration.ValidatingAdmissionPolicy {
		validations := slices.Repeat([]registration.Validation{{Expression: expression}}, n)
		return &registration.ValidatingAdmissionPolicy{Spec: registration.ValidatingAdmissionPolicySpec{Validations: validations}}
	}
	const usual = `object.spec.containers.all(c, has(c.securityContext) && c.image.matches('^[a-z0-9.]{1,63}/') && ` +
		`c.?resources.?limits.orValue({}).size() > 0) || object.metadata.name in ['a', "{b: b}"] // .map(a, {a: a})`
	_, err := Expressions(policy(300, usual), nil, MaxCost)
	require.Nil(t, err)

	costly := policy(1, strings.Repeat("1==1&&", 16_000)+"true")
	_, err = Expressions(costly, nil, MaxCost)
	require.Equal(t, "spec.validations[0].expression", err.Field)
	_, err = Expressions(costly, costly, MaxCost)
	require.Nil(t, err, "a stored object may keep its expressions")

	long := strings.Repeat("1==1&&", 200) + "true"
	selectors := slices.Repeat([]resourcev1.DeviceSelector{{CEL: &resourcev1.CELDeviceSelector{Expression: long}}}, 32)
	_, err = Expressions(&resourcev1.DeviceClass{Spec: resourcev1.DeviceClassSpec{Selectors: selectors}}, nil, MaxSelectorCost)
	require.ErrorContains(t, err, "spec.selectors[0].cel.expression")
}
