package kubectl

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/oidc"
	"github.com/keelson-dev/keelson/compat/cluster"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// TestIdentities has people and programs come with each of the things that say who they are.
func TestIdentities(t *testing.T) {
	provider, idToken := newProvider(t)
	who, err := oidc.New(oidc.Config{Issuer: provider.URL, Audiences: []string{"kubectl"}, UsernamePrefix: "sso:", Client: provider.Client()})
	require.NoError(t, err)
	u := user{cluster.Start(t, keelson.Config{EmbeddedNetwork: true, Nodes: []keelson.NodeConfig{{Name: "n1"}}, Authenticators: []authn.Authenticator{who}})}
	whoami := `auth whoami -o jsonpath={.status.userInfo.username}`

	t.Run("token of a service account", func(t *testing.T) {
		u.run(t, []step{
			{line: "get serviceaccount default", until: true, want: `NAME +AGE\ndefault +\S+`},
			{line: "create serviceaccount robot", want: `serviceaccount/robot created`},
			{line: "create role elector --verb=get,create,update --resource=leases", want: `role\.\S+ created`},
			{line: "create rolebinding robot --role=elector --serviceaccount=default:robot", want: `rolebinding\.\S+ created`},
			{line: "create token ghost", fails: true, want: `error: failed to create token: serviceaccounts "ghost" not found`},
			{line: "create token robot --duration=1m", fails: true, want: `.*may not specify a duration less than 10 minutes`},
		})
		token := u.print(t, "create", "token", "robot", "--duration=10m")
		robot := u.as(t, "robot", &clientcmdapi.AuthInfo{Token: token})
		robot.run(t, []step{
			{line: whoami, want: `system:serviceaccount:default:robot`},
			{line: "get pods", fails: true, want: `.*User "system:serviceaccount:default:robot" cannot list resource "pods" in API group "" in the namespace "default".*`},
		})
		lead(t, robot)
		u.run(t, []step{{line: "delete serviceaccount robot", want: `serviceaccount "robot" deleted.*`}})
		robot.run(t, []step{{line: whoami, fails: true, want: `error: You must be logged in to the server.*`}})
	})
	t.Run("certificate that was asked for", func(t *testing.T) {
		key, request := newRequest(t, "jane", "dev")
		u.run(t, []step{
			{line: "apply -f -", in: request, want: `certificatesigningrequest\S+ created`},
			{line: "get csr jane", want: `NAME +AGE +SIGNERNAME +REQUESTOR +REQUESTEDDURATION +CONDITION\njane +\S+ +kubernetes\.io/kube-apiserver-client +\S+ +\S+ +Pending`},
			{line: "certificate approve jane", want: `certificatesigningrequest\S+ approved`},
			{line: "get csr jane", until: true, want: `.*Approved,Issued`},
		})
		cert, err := base64.StdEncoding.DecodeString(u.print(t, "get", "csr", "jane", "-o", "jsonpath={.status.certificate}"))
		require.NoError(t, err)
		u.as(t, "jane", &clientcmdapi.AuthInfo{ClientCertificateData: cert, ClientKeyData: key}).run(t, []step{{line: whoami, want: `jane`}})
		_, request = newRequest(t, "jane", "system:masters")
		u.run(t, []step{{line: "apply -f -", in: strings.Replace(request, "name: jane", "name: master", 1), fails: true, want: `.*use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed`}})
	})
	t.Run("OpenID provider", func(t *testing.T) {
		u.as(t, "sso", &clientcmdapi.AuthInfo{Token: idToken}).run(t, []step{{line: whoami, want: `sso:joe`}})
	})
	t.Run("program in a pod", func(t *testing.T) { inPod(t, u) })
}

// inPod runs kubectl in a pod, without any configuration: it finds the API server and its account as programs in pods do.
func inPod(t *testing.T, u user) {
	self, err := os.Executable()
	require.NoError(t, err)
	// A mount where there is nothing on the host shows that pods have a view of files of their own.
	pod := fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %%s}, spec: {restartPolicy: Never, volumes: [{name: v, emptyDir: {}}], containers: [
		{name: c, image: none, command: [%q, auth, whoami, -o, "jsonpath={.status.userInfo.username}"], volumeMounts: [%%s],
		 env: [{name: %s, value: "1"}, {name: HOME, value: /nowhere}, {name: KUBECONFIG, value: ""}]}]}}`, self, asKubectl)
	u.run(t, []step{
		{line: "apply -f -", in: fmt.Sprintf(pod, "inside", ""), want: `pod/inside created`},
		{line: "apply -f -", in: fmt.Sprintf(pod, "mounts", "{name: v, mountPath: /nowhere/at/all}"), want: `pod/mounts created`},
		{line: "get pod inside -o jsonpath={.status.phase}", until: true, want: `Succeeded|Failed`}, // it has run in any case
		{line: "get pod mounts -o jsonpath={.status.phase}{.status.containerStatuses[0].state.waiting.reason}", until: true, want: `Succeeded|Failed|PendingCreateContainerError`},
	})
	testenv.NeedMountNamespace(t) // without one, the pod that wants no mounts has run, but without its account
	require.NotContains(t, u.print(t, "get", "pod", "mounts", "-o", "jsonpath={.status.phase}"), "Pending")
	u.run(t, []step{{line: "logs inside", want: `system:serviceaccount:default:default`}})
}

// print is what a command prints on standard output.
func (u user) print(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := u.command(ctx, args...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	require.NoError(t, err, errs.String())
	return strings.TrimSpace(string(out))
}

// as is somebody else with kubectl, on the same cluster.
func (u user) as(t *testing.T, name string, info *clientcmdapi.AuthInfo) user {
	t.Helper()
	config, err := clientcmd.LoadFromFile(u.Kubeconfig)
	require.NoError(t, err)
	current := config.Contexts[config.CurrentContext]
	current.AuthInfo = name
	config.AuthInfos = map[string]*clientcmdapi.AuthInfo{name: info}
	file := filepath.Join(t.TempDir(), "config")
	require.NoError(t, clientcmd.WriteToFile(*config, file))
	return user{&cluster.Cluster{Cluster: u.Cluster.Cluster, Dir: u.Dir, Kubeconfig: file}}
}

// lead has client-go win an election as a user who may write Leases and nothing else.
func lead(t *testing.T, u user) {
	config, err := clientcmd.BuildConfigFromFlags("", u.Kubeconfig)
	require.NoError(t, err)
	client, err := kubernetes.NewForConfig(config)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	led := false
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
		Lock: &resourcelock.LeaseLock{
			LeaseMeta: metav1.ObjectMeta{Namespace: "default", Name: "robots"}, Client: client.CoordinationV1(), LockConfig: resourcelock.ResourceLockConfig{Identity: "one"},
		},
		ReleaseOnCancel: true, LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: time.Second,
		Callbacks: leaderelection.LeaderCallbacks{OnStartedLeading: func(context.Context) { led = true; cancel() }, OnStoppedLeading: func() {}},
	})
	require.True(t, led)
}

// newRequest is a key, and the manifest of a request for a client certificate.
func newRequest(t *testing.T, name, group string) (key []byte, manifest string) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name, Organization: []string{group}}}, private)
	require.NoError(t, err)
	request = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request})
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), fmt.Sprintf(
		"apiVersion: certificates.k8s.io/v1\nkind: CertificateSigningRequest\nmetadata: {name: %s}\nspec: {signerName: kubernetes.io/kube-apiserver-client, usages: [client auth], expirationSeconds: 3600, request: %s}",
		name, base64.StdEncoding.EncodeToString(request))
}

// newProvider is a small OpenID provider, and a token of its for joe.
func newProvider(t *testing.T) (*httptest.Server, string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	var server *httptest.Server
	server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/keys" {
			_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public(), KeyID: "k", Use: "sig"}}})
			return
		}
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": server.URL, "jwks_uri": server.URL + "/keys"})
	}))
	t.Cleanup(server.Close)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: key, KeyID: "k"}}, nil)
	require.NoError(t, err)
	token, err := jwt.Signed(signer).Claims(jwt.Claims{
		Issuer: server.URL, Subject: "joe", Audience: jwt.Audience{"kubectl"}, Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour)),
	}).Serialize()
	require.NoError(t, err)
	return server, token
}
