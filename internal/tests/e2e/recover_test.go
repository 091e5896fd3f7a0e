package e2e_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func TestMachinesFollowARecoveryToALowerRevision(t *testing.T) {
	testenv.Long(t)
	inSite(t, 0, func(t *testing.T, s *site) {
		s.machines(s.tokens())
		s.works(20 * time.Second)
		s.stop()
		copied := filepath.Join(t.TempDir(), "copy")
		require.NoError(t, os.CopyFS(copied, os.DirFS(s.cfg.DataDir)))
		require.NoError(t, os.Chmod(filepath.Join(copied, "keys"), 0o600))
		// recovered starts the control plane after some recoveries, has the node run a new pod, and returns the revision.
		recovered := func(times int, pod string) int64 {
			for range times {
				_, err := keelson.Recover(t.Context(), s.cfg.DataDir, nil)
				require.NoError(t, err)
			}
			s.start()
			applyManifest(t, s.Cluster, `{apiVersion: v1, kind: Pod, metadata: {name: `+pod+`, namespace: default},
  spec: {nodeName: "n", containers: [{name: c, image: i}]}}`)
			s.works(time.Minute)
			pods, err := client.For(s.Client(), kind.Pod).List(t.Context())
			require.NoError(t, err)
			require.Len(t, pods.Items, 1)
			require.Equal(t, corev1.PodRunning, pods.Items[0].Status.Phase, pod)
			return pods.Revision
		}
		high := recovered(2, "first")
		s.stop()
		s.cfg.DataDir = copied
		require.Less(t, recovered(1, "second"), high)
	})
}

func TestServiceAccountUsesTheAdministratorsRoutes(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		applyManifest(t, s.Cluster, `{apiVersion: v1, kind: ServiceAccount, metadata: {name: ci, namespace: default}}`)
		code, body := s.call(s.admin(), http.MethodPost, "/api/v1/namespaces/default/serviceaccounts/ci/token", "{}")
		require.Equal(t, http.StatusCreated, code, body)
		var issued authenticationv1.TokenRequest
		require.NoError(t, json.Unmarshal([]byte(body), &issued))
		const revocation = `{"user":"ann","force":true}`
		requireAll := func(want int) {
			for path, body := range map[string]string{"ca": `{"step":"trust"}`, "revoke": revocation, "member-tokens": `{"ttl":"1h"}`} {
				r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/keelson/v1/"+path, strings.NewReader(body))
				w := httptest.NewRecorder()
				r.Header.Set("Authorization", "Bearer "+issued.Status.Token)
				s.ServeHTTP(w, r)
				require.Equal(t, want, w.Code, "%s: %s", path, w.Body)
			}
		}
		requireAll(http.StatusForbidden)
		applyManifest(t, s.Cluster, `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: ci},
  roleRef: {kind: ClusterRole, name: cluster-admin}, subjects: [{kind: ServiceAccount, name: ci, namespace: default}]}`)
		requireAll(http.StatusOK)
	})
}
