package crd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// See kubernetes/kubernetes#129503. The kind has no rules, so only an error makes the validation read the old object.
func TestTagsExcuseOnlyAnUnchangedStatus(t *testing.T) {
	type status struct {
		Color string `json:"color" enum:"red,green"`
		Count int32  `json:"count" minimum:"0"`
	}
	lamps := kind.Must(crd.Tagged(kind.Must(kind.Define[struct{}, status]("example.com/v1", "Lamp"))))
	invalidFields := func(from, to status) (fields []string) {
		old, now := lamps.New(), lamps.New()
		old.Status, now.Status = from, to
		for _, err := range lamps.Kind().ValidateStatus(now, old) {
			fields = append(fields, err.Field)
		}
		return fields
	}
	stored := status{Color: "blue"}
	require.Empty(t, invalidFields(stored, status{Color: "blue", Count: 1}))
	require.Empty(t, invalidFields(stored, status{Color: "red"}))
	require.Equal(t, []string{"status.count"}, invalidFields(stored, status{Color: "blue", Count: -1}))
	require.Equal(t, []string{"status.color"}, invalidFields(stored, status{Color: "pink"}))
	require.Equal(t, []string{"status.color"}, invalidFields(status{Color: "red"}, stored))
}

type volumeSpec struct {
	Size     resource.Quantity            `json:"size,omitzero"`
	Reserved *resource.Quantity           `json:"reserved,omitempty"`
	Limits   map[string]resource.Quantity `json:"limits,omitempty"`
}

const volumesPath = "/apis/example.com/v1/namespaces/default/volumes"

func serveVolumes(t *testing.T) *plane {
	return start(t, crd.Config{}, kind.Must(crd.Tagged(kind.Must(kind.Define[volumeSpec, struct{}]("example.com/v1", "Volume")))).Kind())
}

func volumeManifest(name, quantity string) string {
	spec := fmt.Sprintf("{size: %[1]q, reserved: %[1]q, limits: {a: %[1]q}}", quantity)
	return fmt.Sprintf("{apiVersion: example.com/v1, kind: Volume, metadata: {name: %s}, spec: %s}", name, spec)
}

// See strimzi/strimzi-kafka-operator#648 and, for zero, openshift/machine-config-operator#3815.
func TestRewritingAQuantityInAnotherFormChangesNothing(t *testing.T) {
	p := serveVolumes(t)
	for i, c := range []struct{ written, canonical string }{
		{"1000m", "1"}, {"0.1", "100m"}, {"2048Mi", "2Gi"}, {"1.5Gi", "1536Mi"}, {"0.1n", "1n"}, {"1e21", "1e21"}, {"0", "0"}, {"0Gi", "0"},
	} {
		name := fmt.Sprint("v", i)
		path, manifest := volumesPath+"/"+name, volumeManifest(name, c.written)
		apply := func() map[string]any {
			return p.ok("PATCH", path+"?fieldManager=me", manifest, "Content-Type", "application/apply-patch+yaml")
		}
		first := apply()
		want := map[string]any{"size": c.canonical, "reserved": c.canonical, "limits": map[string]any{"a": c.canonical}}
		if c.canonical == "0" {
			delete(want, "size")
		}
		require.Equal(t, want, first["spec"], c.written)
		require.Equal(t, first, apply(), c.written)
		require.Equal(t, first, p.ok("PATCH", path, manifest, "Content-Type", "application/merge-patch+json"), c.written)
		require.Equal(t, first, p.ok("GET", path, ""), c.written)
	}
}

// See kubernetes/kubernetes#141249 and #141203.
func TestAHugeQuantityIsKeptOrRejected(t *testing.T) {
	for _, written := range []string{"100E", "1e21", "1000E", "1000000000000000000000", "-5000E", "1000e1000", "1e4294967297"} {
		t.Run(written, func(t *testing.T) {
			p := serveVolumes(t)
			code, out := p.send("POST", volumesPath, volumeManifest("a", written))
			if code != http.StatusCreated {
				require.Contains(t, out["message"], "quantity out of range")
				return
			}
			read := p.ok("GET", volumesPath+"/a", "")
			stored := read["spec"].(map[string]any)["size"].(string)
			require.True(t, resource.MustParse(written).Equal(resource.MustParse(stored)), "it is stored as %s", stored)
			delete(read, "$warnings")
			data, err := json.Marshal(read)
			require.NoError(t, err)
			p.ok("PUT", volumesPath+"/a", string(data))
		})
	}
}

func TestEscapesDoNotHideAQuantityThatIsOutOfRange(t *testing.T) {
	p := serveVolumes(t)
	p.ok("POST", volumesPath, volumeManifest("a", "1"))
	const whole = `{"apiVersion":"example.com/v1","kind":"Volume","metadata":{"name":"a"},"spec":{"size":"%s"}}`
	for form, format := range map[string]string{
		"apply-patch+yaml": whole, "merge-patch+json": whole, "json-patch+json": `[{"op":"add","path":"/spec/size","value":"%s"}]`,
	} {
		path := volumesPath + "/a?fieldManager=me"
		if form == "apply-patch+yaml" {
			path += "&force=true"
		}
		code, out := p.send("PATCH", path, fmt.Sprintf(format, `1\u0065-5000`), "Content-Type", "application/"+form)
		require.GreaterOrEqual(t, code, http.StatusBadRequest, form)
		require.Contains(t, out["message"], "quantity out of range", form)
	}
	applied := p.ok("PATCH", volumesPath+"/a?fieldManager=me&force=true", fmt.Sprintf(whole, `2\u0047i`),
		"Content-Type", "application/apply-patch+yaml")
	require.Equal(t, "2Gi", applied["spec"].(map[string]any)["size"])
}
