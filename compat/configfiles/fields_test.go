package configfiles_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/internal/yamlfile/yamlfiletest"
)

func TestAuditPolicy(t *testing.T) {
	require.Equal(t, yamlfiletest.Fields[auditv1.Policy](), yamlfiletest.Fields[audit.Policy]())
}

// Keelson's type is internal to the envtest binaries, whose tests compare it with the same list.
func TestAuthenticationConfiguration(t *testing.T) {
	listed, err := os.ReadFile("../../controller/controllertest/assets/internal/authnconfig/testdata/fields.txt")
	require.NoError(t, err)
	require.Equal(t, yamlfiletest.Fields[apiserverv1.AuthenticationConfiguration](), strings.Fields(string(listed)))
}
