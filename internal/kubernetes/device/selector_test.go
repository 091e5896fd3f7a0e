package device_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/internal/kubernetes/device"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestSelectors(t *testing.T) {
	c, err := device.NewCompiler()
	require.NoError(t, err)
	d := device.Of("gpu.example.com", &resourcev1.Device{
		Name: "gpu-0",
		Attributes: map[resourcev1.QualifiedName]resourcev1.DeviceAttribute{
			"model":                {StringValue: new("a100")},
			"cores":                {IntValue: new(int64(8))},
			"healthy":              {BoolValue: new(true)},
			"dra.example.com/numa": {IntValue: new(int64(1))},
			"firmware":             {VersionValue: new("1.10.0")},
			"links":                {StringValues: []string{"x", "y"}},
			"versions":             {VersionValues: []string{"1.0.0", "2.0.0"}},
		},
		Capacity: map[resourcev1.QualifiedName]resourcev1.DeviceCapacity{"memory": {Value: resource.MustParse("40Gi")}},
	})
	const own = `device.attributes["gpu.example.com"]`
	for _, tt := range []struct {
		text string
		want string // true, false, or a part of the error
	}{
		{`device.driver == "gpu.example.com"`, "true"},
		{`device.allowMultipleAllocations`, "false"},
		{own + `.model == "a100" && ` + own + `.cores >= 8`, "true"},
		{own + `.healthy`, "true"},
		{own + `.model`, "must be true or false"},
		{`device.attributes["dra.example.com"].numa == 1`, "true"},
		{own + `.firmware.isGreaterThan(semver("1.9.0"))`, "true"},
		{own + `.firmware == semver("1.10.0")`, "true"},
		{own + `.links.exists(l, l == "y")`, "true"},
		{own + `.versions[1].major() == 2`, "true"},
		{`device.capacity["gpu.example.com"].memory.compareTo(quantity("40Gi")) == 0`, "true"},
		{`device.capacity["gpu.example.com"].memory.isGreaterThan(quantity("40Gi"))`, "false"},
		{`cel.bind(gpu, ` + own + `, gpu.healthy && gpu.cores > 100)`, "false"},
		{`"size" in ` + own, "false"},
		{own + `.size == 1`, "no such key: size"},
		{`"model" in device.attributes["other.example.com"]`, "false"},
		{`"other.example.com" in device.attributes`, "false"},
		{`device.name == "gpu-0"`, "undefined field 'name'"},
		{`dyn(lists.range(1000))`, "34 35 3, must be true or false"},
		{`[dyn(1)]` + strings.Repeat(`.map(x, dyn([x, x]))`, 40) + `.all(x, x == x)`, "cost limit exceeded"},
		{`1 + 1`, "must evaluate to bool"},
		{`device.driver ==`, "compilation failed"},
	} {
		t.Run(tt.text, func(t *testing.T) {
			for range 2 { // the second time it is cached
				s, err := c.Compile(tt.text)
				ok := false
				if err == nil {
					ok, err = s.Matches(t.Context(), d)
				}
				if err != nil {
					require.ErrorContains(t, err, tt.want)
				} else {
					require.Equal(t, tt.want, fmt.Sprint(ok))
				}
			}
		})
	}
	s, err := c.Compile(`true`)
	require.NoError(t, err)
	_, err = s.Matches(t.Context(), device.Of("d", &resourcev1.Device{Attributes: map[resourcev1.QualifiedName]resourcev1.DeviceAttribute{"v": {VersionValue: new("one")}}}))
	require.ErrorContains(t, err, "attribute v: No Major.Minor.Patch elements found")
}

func TestScalarAttributes(t *testing.T) {
	scalars, err := device.NewScalarCompiler()
	require.NoError(t, err)
	lists, err := device.NewStrictCompiler()
	require.NoError(t, err)
	for text, want := range map[string]string{
		`device.attributes["a"].b`:                   "",
		`device.attributes["a"].b.matches("a+")`:     "",
		`device.attributes["a"].b[0]`:                "must evaluate to bool or the unknown type, not dyn",
		`device.attributes["a"].b.exists(x, x == 1)`: "cannot be range of a comprehension",
	} {
		list, err := lists.Compile(text)
		require.NoError(t, err, text)
		scalar, err := scalars.Compile(text)
		if want != "" {
			require.ErrorContains(t, err, want, text)
			continue
		}
		require.NoError(t, err, text)
		require.Equal(t, list.MaxCost(), scalar.MaxCost(), text)
	}
}

func TestSlowSelectorIsStopped(t *testing.T) {
	testenv.Long(t)
	c, err := device.NewCompiler()
	require.NoError(t, err)
	doubled := `cel.bind(s, '` + strings.Repeat("a", 1000) + `', ` + strings.Repeat(`cel.bind(s, s + s, `, 11)
	s, err := c.Compile(doubled + `lists.range(50000).all(i, s.size() > 0)` + strings.Repeat(")", 12))
	require.NoError(t, err)
	require.Less(t, s.MaxCost(), uint64(resourcev1.CELSelectorExpressionMaxCost), "the API accepts it")
	_, err = s.Matches(t.Context(), device.Of("gpu.example.com", &resourcev1.Device{}))
	require.ErrorIs(t, err, context.DeadlineExceeded)
}
