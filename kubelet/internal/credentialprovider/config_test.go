package credentialprovider

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	configv1 "k8s.io/kubelet/config/v1"

	"github.com/keelson-dev/keelson/internal/yamlfile/yamlfiletest"
)

// Load decodes into upstream's type, so it would accept a new field and ignore it.
func TestUpstreamHasNoOtherFields(t *testing.T) {
	rejected := func(path string) bool { return strings.HasPrefix(path, "providers.tokenAttributes.") }
	obeyed := []string{
		"apiVersion", "kind", "providers.apiVersion", "providers.args", "providers.defaultCacheDuration",
		"providers.env.name", "providers.env.value", "providers.matchImages", "providers.name",
	}
	require.Equal(t, obeyed, slices.DeleteFunc(yamlfiletest.Fields[configv1.CredentialProviderConfig](), rejected))
}
