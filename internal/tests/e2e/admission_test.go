package e2e_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// TestAdmissionOrder checks the chains that Config.APIServer sees. A plugin that package admissionchain does not know would come first.
func TestAdmissionOrder(t *testing.T) {
	hosts := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Host")).ClusterScoped()
	tasks := kind.Must(kind.Define[struct {
		Host string `json:"host"`
	}, struct{}]("example.com/v1", "Task"))
	kinds := []*kind.Kind{hosts.Kind(), tasks.Kind()}
	agents := []controlplane.Agents{{Kind: hosts.Kind(), Units: tasks.Kind(), Field: "spec.host"}}
	accept := func(context.Context, *admission.Request) error { return nil }
	own := []admission.Plugin{{Name: "Own", Validate: accept}, {Name: "LimitRanger", Validate: accept}} // a name does not move it
	var names []string
	record := func(cfg *apiserver.Config) {
		chain := cfg.AdmissionFrom
		cfg.AdmissionFrom = func(self client.Client) []admission.Plugin {
			plugins := chain(self)
			names = nil
			for _, p := range plugins {
				names = append(names, p.Name)
			}
			return plugins
		}
	}
	synctest.Test(t, func(t *testing.T) {
		cluster, err := keelson.New(keelson.Config{
			APIs: []string{"*", "-cronjobs.batch"}, Kinds: kinds, Agents: agents, Listener: memnet.Listen("api"), Admission: own, APIServer: record,
		})
		require.NoError(t, err)
		during(t, cluster, func() {})
		require.Equal(t, strings.Fields(`NamespaceLifecycle LimitRanger ServiceAccount TopologyLabels PodSecurity Priority DefaultTolerations
			RuntimeClass DefaultClass PersistentVolumeClaimResize PodResizeValidator DeviceAdminAccess ResourceClaimStatus CertificateRequester
			AppArmorWarnings MandatoryFlowConfiguration TaintNodesByCondition StorageObjectInUseProtection TokenVolume UnservedObjectProtection
			Own LimitRanger NetworkPolicyWarning AdmissionPolicies AdmissionWebhooks
			RBACEscalation NodeRestriction AgentRestriction CertificateSigners ClusterIPs NodePorts ResourceQuota`), names)

		plane, err := controlplane.New(controlplane.Config{
			Kinds: kinds, Agents: agents, Listener: memnet.Listen("api"), Admission: own, APIServer: record,
		})
		require.NoError(t, err)
		during(t, plane, func() {})
		require.Equal(t, strings.Fields(`NamespaceLifecycle CertificateRequester UnservedObjectProtection Own LimitRanger
			RBACEscalation AgentRestriction CertificateSigners`), names)
	})
}
