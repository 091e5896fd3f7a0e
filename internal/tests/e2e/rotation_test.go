package e2e_test

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const agentUser = "system:agent:hosts.example.com:a"

func TestCARotation(t *testing.T) {
	testenv.Long(t)
	inSite(t, 0, func(t *testing.T, s *site) {
		applyManifest(t, s.Cluster, `
{apiVersion: v1, kind: ServiceAccount, metadata: {name: ci, namespace: default}}
---
{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, metadata: {name: ci, namespace: default, annotations: {kubernetes.io/service-account.name: ci}}}`)
		stop := s.machines(s.tokens())
		own, root := corporateCA(t, 1000*time.Hour)
		for i, first := range []keelson.CARotation{{Step: "trust"}, own, {Step: "trust"}} { // the last cannot be cross-signed
			old, before := s.admin(), s.status().Hash
			for _, step := range []keelson.CARotation{first, {Step: "issue"}, {Step: "retire"}} {
				require.NoError(t, s.RotateCA(t.Context(), step))
				s.works(45 * time.Second)
				now := s.admin()
				secret, err := client.For(s.Client(), kind.Secret).Get(t.Context(), "default", "ci")
				require.NoError(t, err)
				require.Equal(t, now.CAData, secret.Data["ca.crt"])
				bundles, err := client.For(s.Client(), kind.ClusterTrustBundle).List(t.Context())
				require.NoError(t, err)
				require.Len(t, bundles.Items, 1)
				require.Equal(t, string(now.CAData), bundles.Items[0].Spec.TrustBundle)
				for place, ca := range s.published() {
					want := string(now.CAData)
					if place != "pods" { // the root must authenticate no client
						want = strings.Replace(want, string(root), "", 1)
					}
					require.Equal(t, want, ca, place)
				}
				require.NoError(t, firstCertificate(t, string(now.CertData)).CheckSignatureFrom(firstCertificate(t, string(authorityOf(t, s.cfg.DataDir).CertPEM()))))

				stop()
				s.restart()
				stop = s.machines("", "") // with the first CAHash
				s.works(20 * time.Second)
				require.Equal(t, http.StatusOK, s.code(now))
				if step.Step != "retire" {
					require.Equal(t, http.StatusOK, s.code(old))
				}
			}
			require.NotEqual(t, before, s.status().Hash)
			pod := s.admin() // it has read the CA once
			switch pod.CAData = old.CAData; i {
			case 1:
				require.Equal(t, http.StatusOK, s.code(pod))
				pod.CAData = root
				require.Equal(t, http.StatusOK, s.code(pod))
			case 0:
				require.Equal(t, http.StatusOK, s.code(pod))
			}
			old.CAData = s.admin().CAData
			require.Equal(t, http.StatusUnauthorized, s.code(old))
		}
	})
}

func TestRetiringWaitsForMachinesThatAreOff(t *testing.T) {
	testenv.Long(t)
	inSite(t, 0, func(t *testing.T, s *site) {
		stop := s.machines(s.tokens())
		s.works(20 * time.Second)
		stop()
		s.rotate("trust", "issue")
		s.restart()
		require.Equal(t, []string{agentUser, "system:node:n"}, s.status().Waiting)
		code, body := s.call(s.admin(), http.MethodPost, "/keelson/v1/ca", `{"step":"retire"}`)
		require.Equal(t, http.StatusConflict, code)
		require.Contains(t, body, "system:node:n")
		stop = s.machines("", "")
		s.works(20 * time.Second)
		s.rotate("retire")
		s.works(20 * time.Second)

		for _, newHash := range []bool{false, true} {
			stop()
			s.rotate("trust", "issue")
			require.NoError(t, s.RotateCA(t.Context(), keelson.CARotation{Step: "retire", Force: true}))
			time.Sleep(time.Minute)
			if newHash {
				s.hash = s.status().Hash
				_, err := keelson.Join(t.Context(), s.nodeConfig("n", ""))
				require.ErrorContains(t, err, "is retired, so joining takes a Token")
			}
			stop = s.machines(s.tokens())
			s.works(20 * time.Second)
		}
	})
}

func TestRetiringWaitsForNodesThatWereNeverSeen(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		node := kind.Node.New()
		node.Name, node.Status.NodeInfo.KubeletVersion = "off", "v1.37.0+keelson"
		_, err := client.For(s.Client(), kind.Node).Create(t.Context(), node)
		require.NoError(t, err)
		s.rotate("trust", "issue")
		require.Equal(t, []string{"system:node:off"}, s.status().Waiting)
		require.NoError(t, s.Revoke(t.Context(), "system:node:off"))
		s.rotate("retire")
	})
}

// TestRetiringWaitsForOlderKubelets acts as a kubelet that keeps its CA, and renews its certificate only near expiry.
func TestRetiringWaitsForOlderKubelets(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		applyManifest(t, s.Cluster, `{apiVersion: v1, kind: Node, metadata: {name: old}}`)
		ca := s.admin().CAData
		renew := func() https.Kubeconfig {
			k, err := s.KubeconfigFor(t.Context(), authn.User{Name: "system:node:old", Groups: []string{authn.GroupNodes}})
			require.NoError(t, err)
			k.CAData = ca
			require.Equal(t, http.StatusOK, s.code(k))
			return k
		}
		renew()
		own, _ := corporateCA(t, time.Hour)
		require.NoError(t, s.RotateCA(t.Context(), own))
		s.rotate("issue")
		require.Equal(t, []string{"system:node:old"}, s.status().Waiting)
		kubelet := renew()
		s.rotate("retire")
		require.Equal(t, http.StatusOK, s.code(kubelet))

		ca = s.admin().CAData
		s.rotate("trust", "issue") // without cross-signing, a new certificate is not enough
		renew()
		require.Equal(t, []string{"system:node:old"}, s.status().Waiting)
		require.NoError(t, client.For(s.Client(), kind.Node).Delete(t.Context(), "", "old"))
		s.rotate("retire")
	})
}

// TestCAFilesDuringARotation simulates a crash that leaves the files older than the store, and then replaces them manually.
func TestCAFilesDuringARotation(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		old := authorityOf(t, s.cfg.DataDir)
		s.rotate("trust", "issue")
		want := s.status()
		for _, damage := range []func(){
			func() { saveCA(t, s.cfg.DataDir, old) },
			func() {
				require.NoError(t, os.WriteFile(filepath.Join(s.cfg.DataDir, "pki/ca.crt"), old.CertPEM(), 0o600))
			},
		} {
			damage()
			s.restart()
			require.Equal(t, want, s.status())
			require.Equal(t, want.Hash, authorityOf(t, s.cfg.DataDir).KeyHash())
		}
		own, err := pki.NewCA("example.com", 0)
		require.NoError(t, err)
		saveCA(t, s.cfg.DataDir, own)
		s.restart()
		require.Equal(t, keelson.CAStatus{Hash: own.KeyHash()}, s.status())
		require.Equal(t, own.CertPEM(), s.admin().CAData)
	})
}

func TestRotationMistakes(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		own, _ := corporateCA(t, time.Hour)
		expired, otherRoot := corporateCA(t, -time.Minute)
		for want, step := range map[string]keelson.CARotation{
			"want the Step":              {Step: "rotate"},
			`the next step is "trust"`:   {Step: "retire"},
			"Force is for":               {Step: "trust", Force: true},
			"Certificate and Key are":    {Step: "issue", Key: own.Key},
			"does not match":             {Step: "trust", Certificate: own.Certificate, Key: expired.Key},
			"expired":                    expired,
			"certificate 3 did not sign": {Step: "trust", Certificate: own.Certificate + string(otherRoot), Key: own.Key},
			"the key of the current one": {Step: "trust", Certificate: fileText(t, s.cfg.DataDir, "pki/ca.crt"), Key: fileText(t, s.cfg.DataDir, "pki/ca.key")},
		} {
			require.ErrorContains(t, s.RotateCA(t.Context(), step), want)
		}
		ann, err := s.KubeconfigValidFor(t.Context(), authn.User{Name: "ann"}, time.Minute)
		require.NoError(t, err)
		for _, tt := range []struct {
			who        https.Kubeconfig
			path, body string
			code       int
		}{
			{ann, "ca", `{"step":"trust"}`, http.StatusForbidden},
			{ann, "revoke", `{"user":"keelson-admin"}`, http.StatusForbidden},
			{s.admin(), "ca", `{"step":"trust","cert":""}`, http.StatusBadRequest},
			{s.admin(), "revoke", `{"user":"keelson-apiserver"}`, http.StatusBadRequest},
			{s.admin(), "ca", `{"step":"trust"}`, http.StatusOK},
			{s.admin(), "ca", `{"step":"trust"}`, http.StatusConflict},
			{s.admin(), "ca", `{"step":"cancel"}`, http.StatusOK},
		} {
			code, body := s.call(tt.who, http.MethodPost, "/keelson/v1/"+tt.path, tt.body)
			require.Equal(t, tt.code, code, body)
		}
		require.Equal(t, keelson.CAStatus{Hash: s.hash}, s.status())
		time.Sleep(61 * time.Second)
		require.Equal(t, http.StatusUnauthorized, s.code(ann))
	})
}

func TestRevocation(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		for range 2 {
			old := s.admin()
			code, body := s.call(old, http.MethodPost, "/keelson/v1/revoke", `{"user":"keelson-admin"}`)
			require.Equal(t, http.StatusOK, code, body)
			require.Equal(t, string(s.admin().CertData), fileText(t, s.cfg.DataDir, "pki/admin.crt"))
			for range 2 {
				require.Equal(t, http.StatusUnauthorized, s.code(old))
				require.Equal(t, http.StatusOK, s.code(s.admin()))
				s.restart()
			}
		}

		nodeToken, agentToken := s.tokens()
		stop := s.machines(nodeToken, agentToken)
		s.works(20 * time.Second)
		require.NoError(t, errors.Join(s.Revoke(t.Context(), "system:node:n"), s.Revoke(t.Context(), agentUser)))
		require.NoError(t, client.For(s.Client(), kind.Node).Delete(t.Context(), "", "n"))
		time.Sleep(time.Minute)
		_, err := client.For(s.Client(), kind.Node).Get(t.Context(), "", "n")
		require.True(t, apierrors.IsNotFound(err), "it must not register again: %v", err)
		host, err := client.For(s.Client(), hostKind).Get(t.Context(), "", "a")
		require.NoError(t, err)
		require.False(t, agent.Ready(host))
		s.lockedOut = true
		stop()
		_, err = client.For(s.Client(), kind.Secret).Patch(t.Context(), "kube-system", "bootstrap-token-"+nodeToken[:6], "application/merge-patch+json", []byte(`{"metadata":{"labels":{"edited":"yes"}}}`))
		require.NoError(t, err)
		_, err = keelson.Join(t.Context(), s.nodeConfig("n", nodeToken))
		require.ErrorContains(t, err, "system:node:n was revoked")
		_, err = agent.Join(t.Context(), s.agentConfig(agentToken))
		require.ErrorContains(t, err, agentUser+" was revoked")
		stop = s.machines(s.tokens())
		s.works(20 * time.Second)

		stop()
		require.NoError(t, errors.Join(s.Revoke(t.Context(), "system:node:n"), s.Revoke(t.Context(), agentUser)))
		time.Sleep(45 * time.Second)
		s.machines(s.tokens())
		s.works(20 * time.Second)
	})
}

// TestMembersShareRotationAndRevocation takes each step at another member, with a watch open at all of them.
func TestMembersShareRotationAndRevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, listeners := t.Context(), map[string]*memnet.Listener{}
		clusters, _ := startMembers(t, func(name string) (cfg keelson.Config) {
			cfg, listeners[name] = inMemory(keelson.Config{Without: keelson.Controllers | keelson.Scheduler}, "127.0.0.1:6443")
			return cfg
		})
		for _, cluster := range clusters { // until then, a member serves health checks with a certificate of its own
			require.NoError(t, cluster.Ready(ctx))
		}
		for _, end := range []func() error{
			func() error { return clusters["a"].Revoke(ctx, "keelson-admin") },
			func() error {
				return errors.Join(clusters["a"].RotateCA(ctx, keelson.CARotation{Step: "trust"}), clusters["b"].RotateCA(ctx, keelson.CARotation{Step: "issue"}),
					clusters["c"].RotateCA(ctx, keelson.CARotation{Step: "retire"}))
			},
			func() error { return clusters["c"].Revoke(ctx, "keelson-admin") },
		} {
			k, err := clusters["b"].Kubeconfig(ctx)
			require.NoError(t, err)
			watches := map[*https.Client]client.Watcher{}
			for _, name := range names {
				c, err := https.New(https.Config{Server: k.Server, CAData: k.CAData, CertData: k.CertData, KeyData: k.KeyData, Dial: listeners[name].DialContext})
				require.NoError(t, err)
				watches[c], err = client.For(c, kind.Secret).Watch(ctx)
				require.NoError(t, err)
			}
			require.NoError(t, end())
			for c, w := range watches {
				soon, cancel := context.WithTimeout(ctx, time.Second)
				_, err := w.Next(soon)
				require.Error(t, err)
				require.NoError(t, soon.Err(), "the watch must end")
				cancel()
				_, err = client.For(c, kind.Secret).List(ctx)
				require.True(t, apierrors.IsUnauthorized(err), "%v", err)
				require.NoError(t, errors.Join(w.Close(), c.Close()))
			}
		}
	})
}

// TestKubeletsAfterARotation calls kubelets over TLS, one of which has no serving certificate for its name.
func TestKubeletsAfterARotation(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", Nodes: []keelson.NodeConfig{{Name: "local", Runtime: talkative()}}})
	join := joinable(t, cluster, "rack-1.example.com")
	stop := joined(t, join)
	runsPod(t, cluster, join.Node.Name, "before")
	stop()
	for _, step := range []string{"trust", "issue"} {
		require.NoError(t, cluster.RotateCA(t.Context(), keelson.CARotation{Step: step}))
	}
	join.Node.Runtime = talkative()
	defer joined(t, join)()
	runsPod(t, cluster, "local", "during")
	require.Eventually(t, func() bool {
		return cluster.RotateCA(t.Context(), keelson.CARotation{Step: "retire"}) == nil
	}, 2*time.Minute, 50*time.Millisecond)
	runsPod(t, cluster, join.Node.Name, "after")
	runsPod(t, cluster, "local", "after-local")
}

// TestMemberJoinsDuringARotation lets a member join with the old CA's hash, and retire that CA.
func TestMemberJoinsDuringARotation(t *testing.T) {
	ctx := t.Context()
	cfg := keelson.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Without: keelson.Controllers | keelson.Scheduler}
	first := start(t, cfg)
	dirs := []string{cfg.DataDir, t.TempDir()}
	cfg.DataDir, cfg.Join = dirs[1], invite(t, first)
	for _, step := range []string{"trust", "issue"} {
		require.NoError(t, first.RotateCA(ctx, keelson.CARotation{Step: step}))
	}
	require.NoError(t, start(t, cfg).RotateCA(ctx, keelson.CARotation{Step: "retire"}))
	status, err := first.CAStatus(ctx)
	require.NoError(t, err)
	require.NotEqual(t, cfg.Join.CAHash, status.Hash)
	for _, dir := range dirs {
		require.Equal(t, keelson.CAStatus{Hash: authorityOf(t, dir).KeyHash()}, status)
	}
}
