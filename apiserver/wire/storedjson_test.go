package wire

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
)

func TestStoredJSONEqualsTheEncoding(t *testing.T) {
	notes := kind.Must(kind.Define[map[string]string, struct{}]("example.com/v1", "Note"))
	k := notes.Kind()
	for name, pack := range map[string]func([]byte) []byte{"packed": packed.Pack, "plain": bytes.Clone} {
		obj := notes.New()
		obj.Name, obj.UID, obj.Spec = `"uid":"1"`, "1", map[string]string{"uid": "1", "text": strings.Repeat("a", 200)}
		raw, err := k.Encode(obj)
		require.NoError(t, err)
		stored := pack(raw)
		require.Equal(t, name == "packed", packed.Is(stored))
		obj.ResourceVersion = "12"
		var forms client.Forms
		forms.Init(stored)
		require.Nil(t, storedJSON(k, obj, &forms), "an earlier release may have stored other fields")

		forms.Checked(true)
		want, err := k.EncodeJSON(obj)
		require.NoError(t, err)
		require.Equal(t, string(want), string(storedJSON(k, obj, &forms)), name)
		require.Equal(t, pack(raw), stored, "the store's bytes are read-only")
	}
}
