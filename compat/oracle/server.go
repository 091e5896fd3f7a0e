package oracle

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// Server is an API server and the client of its administrator.
type Server struct {
	Client *http.Client
	Base   string // the URL, without a path
}

// Process is a running binary.
type Process struct {
	Server
	cmd  *exec.Cmd
	log  string
	done chan struct{}
}

// BuildKeelson builds, from the repository at root, the kube-apiserver binary that envtest users get. It returns its path in dir.
func BuildKeelson(ctx context.Context, root, dir string) (string, error) {
	program := filepath.Join(dir, "kube-apiserver")
	if out, err := exec.CommandContext(ctx, "go", "-C", root, "build", "-o", program, "./controller/controllertest/assets").CombinedOutput(); err != nil {
		return "", fmt.Errorf("building Keelson: %w\n%s", err, out)
	}
	return program, nil
}

// SequenceFlags returns the flags for StartAPIServer with which Keelson and kube-apiserver run a Sequence.
func SequenceFlags(etcd string) []string {
	return []string{"--etcd-servers=" + etcd, "--authorization-mode=RBAC", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"}
}

// StartAPIServer starts a program that takes the flags of kube-apiserver and waits until it is ready. It listens on
// 127.0.0.1 and keeps its credentials and its log in dir. The ServiceAccount plugin is off, as in envtest.
func StartAPIServer(ctx context.Context, program, dir string, flags ...string) (*Process, error) {
	ca, err := pki.NewCA("oracle", 24*time.Hour)
	if err != nil {
		return nil, err
	}
	serving, err := ca.Issue(pki.Request{Hosts: []string{"127.0.0.1"}})
	if err != nil {
		return nil, err
	}
	admin, err := ca.Issue(pki.Request{CommonName: "admin", Organizations: []string{"system:masters"}})
	if err != nil {
		return nil, err
	}
	pair, err := admin.TLS()
	if err != nil {
		return nil, err
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, err
	}
	accounts := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	address, release, err := testport.Hold(netip.MustParseAddr("127.0.0.1"))
	if err != nil {
		return nil, err
	}
	defer release()
	args := []string{
		"--bind-address=127.0.0.1", fmt.Sprint("--secure-port=", address.Port()), "--cert-dir=" + dir, "--allow-privileged=true",
		"--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc", "--disable-admission-plugins=ServiceAccount",
	}
	for flag, data := range map[string][]byte{
		"tls-cert-file": serving.CertPEM, "tls-private-key-file": serving.KeyPEM, "client-ca-file": ca.CertPEM(),
		"service-account-key-file": accounts, "service-account-signing-key-file": accounts,
	} {
		file := filepath.Join(dir, flag+".pem")
		if err := files.ReplacePath(file, data, 0o600); err != nil {
			return nil, err
		}
		args = append(args, "--"+flag+"="+file)
	}
	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, ForceAttemptHTTP2: true,
	}}
	return start(ctx, Server{client, "https://" + address.String()}, program, dir, append(args, flags...), func(s Server) bool {
		a, err := exchange(ctx, s.Client, s.Base, request{method: http.MethodGet, path: "/readyz", header: http.Header{}})
		return err == nil && a.Status == http.StatusOK
	})
}

// StartEtcd starts an etcd that never syncs its data in dir, and waits until it listens.
func StartEtcd(ctx context.Context, program, dir string) (*Process, error) {
	address, release, err := testport.Hold(netip.MustParseAddr("127.0.0.1"))
	if err != nil {
		return nil, err
	}
	defer release()
	base := "http://" + address.String()
	args := []string{
		"--data-dir=" + filepath.Join(dir, "data"), "--unsafe-no-fsync", "--log-level=error",
		"--listen-client-urls=" + base, "--advertise-client-urls=" + base, "--listen-peer-urls=http://127.0.0.1:0",
	}
	return start(ctx, Server{&http.Client{Transport: &http.Transport{}}, base}, program, dir, args, func(Server) bool {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address.String())
		return err == nil && conn.Close() == nil
	})
}

func start(ctx context.Context, s Server, program, dir string, args []string, ready func(Server) bool) (*Process, error) {
	log, err := os.CreateTemp(dir, "log")
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the process has its own descriptor
	p := &Process{Server: s, cmd: exec.CommandContext(context.WithoutCancel(ctx), program, args...), log: log.Name(), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = log, log
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = p.cmd.Wait() // Close kills it
		close(p.done)
	}()
	for !ready(s) {
		select {
		case <-time.After(250 * time.Millisecond):
		case <-p.done:
			return nil, fmt.Errorf("%s exited before it was ready:\n%s", program, p.Log())
		case <-ctx.Done():
			p.Close()
			return nil, fmt.Errorf("%s is not ready: %w; its log:\n%s", program, ctx.Err(), p.Log())
		}
	}
	return p, nil
}

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Log returns the end of the process's output.
func (p *Process) Log() string {
	data, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(data[max(0, len(data)-16<<10):])
}

// Close kills the process and returns the CPU time that it used.
func (p *Process) Close() time.Duration {
	p.Client.CloseIdleConnections()
	_ = p.cmd.Process.Kill() // it may have exited
	<-p.done
	return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
}
