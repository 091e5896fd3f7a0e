package managertest

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// environment connects an envtest.Environment to a control plane, as to an existing cluster. envtest then installs the CRDs and webhook
// configurations itself, with the address and the certificate that it has chosen for the webhook server. Keelson does not import
// controller-runtime, so the fields are found by name.
type environment struct {
	fields   reflect.Value
	realTime bool
	t        *suiteT
	cp       *ControlPlane
	webhooks *webhooks
	users    users
	inMemory atomic.Bool // Suite.Webhooks has been called
	unserved sync.Once   // reports a conversion without a webhook

	handedOut atomic.Bool // Suite.ControlPlane has returned cp
}

func newEnvironment(testEnv any, run *suiteRun, realTime bool) (*environment, error) {
	e := &environment{fields: reflect.Indirect(reflect.ValueOf(testEnv)), realTime: realTime, t: &suiteT{run: run}}
	for name, want := range map[string]reflect.Type{
		"Config":                                 reflect.TypeFor[*rest.Config](),
		"UseExistingCluster":                     reflect.TypeFor[*bool](),
		"KubeConfig":                             reflect.TypeFor[[]byte](),
		"WebhookInstallOptions.LocalServingPort": reflect.TypeFor[int](),
		"WebhookInstallOptions.LocalServingCertDir": reflect.TypeFor[string](),
	} {
		if field := e.field(name); !field.CanSet() || field.Type() != want {
			return nil, fmt.Errorf("got %T, want a *envtest.Environment that is not nil", testEnv)
		}
	}

	existing := strings.EqualFold(os.Getenv("USE_EXISTING_CLUSTER"), "true")
	if set := e.field("UseExistingCluster").Interface().(*bool); set != nil {
		existing = *set
	}
	cfg := e.field("Config").Interface().(*rest.Config)
	attachedBefore := cfg != nil && cfg.Dial != nil && strings.Contains(cfg.Host, apiHost)
	if existing && !attachedBefore {
		return nil, errors.New("UseExistingCluster or USE_EXISTING_CLUSTER asks for another cluster: unset it, or run without the Suite")
	}
	for _, name := range []string{"ControlPlane.APIServer.Args", "ControlPlane.APIServer.args"} {
		if flags := e.field(name); flags.IsValid() && !flags.IsZero() {
			return nil, errors.New("ControlPlane.APIServer has flags, which a cluster in memory cannot apply: remove them, " +
				"or use the drop-in binaries of controllertest/assets")
		}
	}
	return e, nil
}

// field returns the field with a path such as "A.B", or the zero Value.
func (e *environment) field(names string) reflect.Value { return fieldOf(e.fields, names) }

// setFields sets fields of a struct of controller-runtime, by their paths.
func setFields(v reflect.Value, values map[string]any) error {
	for path, value := range values {
		field := fieldOf(v, path)
		if !field.CanSet() || !reflect.TypeOf(value).AssignableTo(field.Type()) {
			return fmt.Errorf("cannot set %s of %s: want that of controller-runtime 0.24 or later", path, v.Type())
		}
		field.Set(reflect.ValueOf(value))
	}
	return nil
}

func fieldOf(v reflect.Value, names string) reflect.Value {
	for name := range strings.SplitSeq(names, ".") {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		v = v.FieldByName(name)
	}
	return v
}

func (e *environment) webhookOption(name string) string {
	return fmt.Sprint(e.field("WebhookInstallOptions." + name))
}

// connect makes the environment's next Start use a control plane.
func (e *environment) connect(cp *ControlPlane) {
	e.cp = cp
	e.field("Config").Set(reflect.ValueOf(rest.CopyConfig(cp.Test)))
	e.field("UseExistingCluster").Set(reflect.ValueOf(new(true)))
	e.field("KubeConfig").SetZero()
	e.field("WebhookInstallOptions.LocalServingCertDir").SetZero() // or isStopped would see an earlier Stop

	e.webhooks = &webhooks{listener: memnet.Listen(webhookHost), server: &http.Server{
		Handler: e, ReadHeaderTimeout: time.Minute, TLSConfig: e.tlsConfig(),
	}}
	cp.run("the webhooks' server", e.webhooks.serve)
	cp.hooks.environment.Store(e)
}

// tlsConfig serves the certificate that the environment's Start writes.
func (e *environment) tlsConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		dir := e.webhookOption("LocalServingCertDir")
		pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
		if err == nil && pair.Leaf != nil {
			e.cp.hooks.expires.Store(&pair.Leaf.NotAfter)
		}
		return &pair, err
	}}
}

// answerHandshakes accepts connections at the webhook port from outside the bubble, and closes each after its TLS handshake. The handlers
// cannot be called from there, because they use the bubble's channels.
func (e *environment) answerHandshakes() error {
	port := e.webhookOption("LocalServingPort")
	if port == "0" {
		return errors.New("the environment has no webhook port yet: call its Start first")
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(e.webhookOption("LocalServingHost"), port))
	if err != nil {
		return err
	}
	run, config := e.t.run, e.tlsConfig()
	run.sockets.Add(1)
	e.t.Cleanup(func() {
		_ = listener.Close()
		run.sockets.Add(-1)
	})
	run.outside <- func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(time.Minute))
				_, _ = tls.Server(conn, config).Read(make([]byte, 1)) // lets the client close first, so that its Close succeeds
			}()
		}
	}
	return nil
}

// isStopped reports whether the environment's Stop has been called. For an existing cluster, that only removes the webhooks' certificate.
func (e *environment) isStopped() bool {
	dir := e.webhookOption("LocalServingCertDir")
	_, err := os.Stat(dir)
	return dir != "" && errors.Is(err, os.ErrNotExist)
}

func (e *environment) webhookAddress() string {
	host := cmp.Or(e.webhookOption("LocalServingHostExternalName"), e.webhookOption("LocalServingHost"))
	return net.JoinHostPort(host, e.webhookOption("LocalServingPort"))
}

// dialWebhooks connects to the webhooks in memory, or in real time to the suite's own webhook server if it listens.
func (e *environment) dialWebhooks(ctx context.Context, network, address string) (net.Conn, error) {
	if e.realTime && !e.inMemory.Load() {
		if conn, err := (&net.Dialer{}).DialContext(ctx, network, address); err == nil {
			return conn, nil
		}
	}
	return e.webhooks.listener.Dial(ctx)
}

// ServeHTTP serves Suite.Webhooks and ControlPlane.Webhooks, and explains why a path has no handler.
func (e *environment) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.URL.Path = path.Clean(r.URL.Path) // envtest doubles the first slash
	mux := e.cp.processes.muxFor(r, e.cp.Webhooks)
	if _, pattern := mux.Handler(r); pattern != "" {
		mux.ServeHTTP(w, r)
		return
	}

	text := "no webhook is registered at " + r.URL.Path + ": set it up with a manager whose WebhookServer is from " +
		"Suite.WebhookServer"
	if r.URL.Path == convertPath { // an informer would only log the error, and wait forever
		e.unserved.Do(func() { e.t.Errorf("managertest: an object must be converted to another version, but %s", text) })
	}
	http.Error(w, text, http.StatusInternalServerError)
}
