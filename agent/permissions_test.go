package agent_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func errOf[T any](_ T, err error) error { return err }

func TestAnAgentIsLimitedToItsOwnObjects(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		ctx, c := t.Context(), f.join("a").Client()
		f.join("b")
		f.addVM("mine", "a")
		f.addVM("theirs", "b")
		units, agents := client.For(c, vms), client.For(c, machines)
		selector := func(s string) client.Option { return client.Fields(fields.ParseSelectorOrDie(s)) }
		patch := func(k *kind.Kind, name, subresource, data string) error {
			req := &client.Request{Verb: client.Patch, Kind: k, Subresource: subresource, Name: name, PatchType: types.MergePatchType, PatchData: []byte(data)}
			if k.Namespaced {
				req.Namespace = "default"
			}
			return errOf(c.Do(ctx, req))
		}
		event := func(k, name string) error {
			return errOf(client.For(c, kind.Event).Create(ctx, &corev1.Event{
				ObjectMeta:     metav1.ObjectMeta{Namespace: "default", GenerateName: "e-"},
				InvolvedObject: corev1.ObjectReference{APIVersion: "example.com/v1", Kind: k, Namespace: "default", Name: name},
			}))
		}
		lease := func(name string) error {
			return errOf(client.For(c, kind.Lease).Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: name}}))
		}
		const status = `{"status":{"state":"x"}}`
		for what, err := range map[string]error{
			"get its unit":        errOf(units.Get(ctx, "default", "mine")),
			"list its units":      errOf(units.List(ctx, selector("spec.machine=a"))),
			"its unit's status":   patch(vms.Kind(), "mine", "status", status),
			"get its object":      errOf(agents.Get(ctx, "", "a")),
			"list its object":     errOf(agents.List(ctx, selector("metadata.name=a"))),
			"its object's status": patch(machines.Kind(), "a", "status", status),
			"event of its unit":   event("VM", "mine"),
		} {
			require.NoError(t, err, what)
		}
		require.Equal(t, "x", f.vm("mine").Status.State)

		never := func() map[string]error {
			return map[string]error{
				"another unit's status":  patch(vms.Kind(), "theirs", "status", status),
				"another agent's status": patch(machines.Kind(), "b", "status", status),
				"rebind its unit":        patch(vms.Kind(), "mine", "", `{"spec":{"machine":"b"}}`),
				"take a unit":            patch(vms.Kind(), "theirs", "", `{"spec":{"machine":"a"}}`),
				"relabel its unit":       patch(vms.Kind(), "mine", "", `{"metadata":{"labels":{"a":"b"}}}`),
				"relabel its object":     patch(machines.Kind(), "a", "", `{"metadata":{"labels":{"rack":"2"}}}`),
				"delete another unit":    units.Delete(ctx, "default", "theirs"),
				"delete another agent":   agents.Delete(ctx, "", "b"),
				"register another agent": errOf(agents.Create(ctx, &machine{ObjectMeta: metav1.ObjectMeta{Name: "c"}})),
				"another agent's Lease":  lease("agent.c.machines.example.com"),
				"a finalizer on its Lease": errOf(client.For(c, kind.Lease).Mutate(ctx, "kube-system", "agent.a.machines.example.com", func(l *coordinationv1.Lease) error {
					l.Finalizers = []string{"example.com/f"}
					return nil
				})),
				"the leader's Lease":      lease("keelson"),
				"event of another unit":   event("VM", "theirs"),
				"event of another agent":  event("Machine", "b"),
				"read a bootstrap Secret": errOf(client.For(c, kind.Secret).List(ctx, client.InNamespace("kube-system"))),
			}
		}
		for _, denied := range []map[string]error{never(), {
			"get another unit":      errOf(units.Get(ctx, "default", "theirs")),
			"list all units":        errOf(units.List(ctx)),
			"list another's units":  errOf(units.List(ctx, selector("spec.machine=b"))),
			"list all but its own":  errOf(units.List(ctx, selector("spec.machine!=a"))),
			"watch all units":       errOf(units.Watch(ctx)),
			"another unit's log":    errOf(units.Stream(ctx, "default", "theirs", "log", nil)),
			"delete its unit":       units.Delete(ctx, "default", "mine"),
			"get another agent":     errOf(agents.Get(ctx, "", "b")),
			"list all agents":       errOf(agents.List(ctx)),
			"its object's spec":     patch(machines.Kind(), "a", "", `{"spec":{"state":"x"}}`),
			"read another's Lease":  errOf(client.For(c, kind.Lease).Get(ctx, "kube-system", "agent.b.machines.example.com")),
			"create a unit for own": errOf(units.Create(ctx, &vm{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "new"}, Spec: vmSpec{"a"}})),
		}} {
			for what, err := range denied {
				require.True(t, apierrors.IsForbidden(err), "%s: %v", what, err)
			}
		}

		// The status subresource ignores the rest of an object, or the write is denied.
		const sneaky = `{"metadata":{"labels":{"rack":"2"},"finalizers":["example.com/f"]},"spec":{"machine":"b"}}`
		for _, err := range []error{patch(vms.Kind(), "mine", "status", sneaky), patch(machines.Kind(), "a", "status", `{"metadata":{"labels":{"rack":"2"}}}`)} {
			require.True(t, err == nil || apierrors.IsForbidden(err), "%v", err)
		}
		require.Equal(t, "1", f.machine("a").Labels["rack"])
		require.Equal(t, "a", f.vm("mine").Spec.Machine)
		require.Empty(t, f.vm("mine").Labels)
		require.Empty(t, f.vm("mine").Finalizers)

		_, err := client.Apply(ctx, f.cp.Client(), f.cp.Kinds(), []byte(`
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: more}
rules: [{apiGroups: [example.com], resources: ["*"], verbs: ["*"]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: more}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: more}
subjects: [{kind: Group, name: "system:agents:machines.example.com"}]
`))
		require.NoError(t, err)
		for what, err := range never() {
			require.True(t, apierrors.IsForbidden(err), "with RBAC, %s: %v", what, err)
		}
		require.NoError(t, units.Delete(ctx, "default", "mine"))
	})
}

func TestSignersIssueOnlyAnAgentsOwnCertificates(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		ctx, a := t.Context(), f.join("a")
		kubeconfig, err := f.cp.Kubeconfig(ctx)
		require.NoError(t, err)
		token, err := https.New(https.Config{Server: "https://" + apiAddress, CAData: kubeconfig.CAData, ServerName: "localhost", Token: f.token, Dial: f.dialer("token")})
		require.NoError(t, err)
		defer func() { require.NoError(t, token.Close()) }()
		require.True(t, apierrors.IsForbidden(errOf(client.For(token, machines).List(ctx))))

		pair, err := tls.LoadX509KeyPair(filepath.Join(a.dir, "pki", "client.pem"), filepath.Join(a.dir, "pki", "client.pem"))
		require.NoError(t, err)
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		own := pkix.Name{CommonName: pair.Leaf.Subject.CommonName, Organization: pair.Leaf.Subject.Organization}
		fresh := agentapi.ID{Resource: "machines.example.com", Name: "new", Instance: agentapi.InstanceOf(key.Public())}
		newcomer := pkix.Name{CommonName: fresh.User(), Organization: fresh.Groups()}
		node := pkix.Name{CommonName: "system:node:a", Organization: []string{"system:nodes"}}
		const clientSigner, servingSigner = agentapi.ClientSigner, agentapi.ServingSigner
		for _, tt := range []struct {
			who     client.Client
			signer  string
			subject pkix.Name
			names   []string
			want    string
		}{
			{token, certificatesv1.KubeAPIServerClientKubeletSignerName, node, nil, "may use only the signers"},
			{a.Client(), certificatesv1.KubeletServingSignerName, node, []string{"a"}, "may use only the signers"},
			{token, clientSigner, node, nil, "the subject must be an agent"},
			{token, clientSigner, pkix.Name{CommonName: fresh.User(), Organization: append(fresh.Groups(), "system:masters")}, nil, "the subject must be an agent"},
			{token, clientSigner, own, nil, "the instance must be the hash"},
			{token, servingSigner, newcomer, []string{agentapi.ServerName}, "may not have this certificate"},
			{a.Client(), clientSigner, newcomer, nil, "may not have this certificate"},
			{a.Client(), servingSigner, own, []string{agentapi.ServerName, "kubernetes.default.svc"}, "alternative names must be"},
			{a.Client(), servingSigner, own, []string{agentapi.ServerName}, ""},
			{token, clientSigner, newcomer, nil, ""},
		} {
			der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: tt.subject, DNSNames: tt.names}, key)
			require.NoError(t, err)
			usage := certificatesv1.UsageClientAuth
			if tt.names != nil {
				usage = certificatesv1.UsageServerAuth
			}
			requests := client.For(tt.who, kind.CertificateSigningRequest)
			csr, err := requests.Create(ctx, &certificatesv1.CertificateSigningRequest{
				ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"},
				Spec: certificatesv1.CertificateSigningRequestSpec{
					Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), SignerName: tt.signer,
					Usages: []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, usage},
				},
			})
			if tt.want == "may use only the signers" {
				require.ErrorContains(t, err, tt.want)
				continue
			}
			require.NoError(t, err)
			pass(time.Second)
			csr, err = requests.Get(ctx, "", csr.Name)
			require.NoError(t, err)
			require.Contains(t, csr.Status.Conditions[0].Message, tt.want)
			require.Equal(t, tt.want == "", len(csr.Status.Certificate) > 0, tt.want)
		}

		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(kubeconfig.CAData)
		for _, certificates := range [][]tls.Certificate{nil, {pair}} {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+a.address+"/log/default/web", http.NoBody)
			require.NoError(t, err)
			transport := &http.Transport{
				DialContext: f.dialer("caller"), DisableKeepAlives: true,
				TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: agentapi.ServerName, Certificates: certificates},
			}
			resp, err := transport.RoundTrip(req)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, http.StatusForbidden, resp.StatusCode, "only the control plane may call an agent")
		}
	})
}
