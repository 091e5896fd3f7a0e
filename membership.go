package keelson

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet/identity"
)

// planeName is one that the certificate of each control plane has, at whatever address it is reached.
const planeName = "kubernetes.default.svc"

// The files of a node's directory pki that are not package identity's.
const (
	authorityFile = "ca.crt"  // the cluster's authority
	serversFile   = "servers" // URLs of control planes that were learned, one a line
)

// membership is what a machine that has joined a cluster has of it: the authority, its own certificates, and the way to the control planes.
type membership struct {
	node       string
	dir        *os.Root
	servers    []string // as configured
	authority  []byte   // PEM
	own, serve *identity.Certificate
	client     *https.Client // as the node
	dial       func(ctx context.Context, network, address string) (net.Conn, error)
	log        *zap.Logger
}

// newMembership takes what dir has, and asks the cluster for what it lacks.
func newMembership(ctx context.Context, dir string, cfg *JoinConfig, log *zap.Logger) (_ *membership, err error) {
	m := &membership{node: cfg.Node.Name, servers: cfg.Servers, dial: cfg.Dial, log: log}
	if m.dir, err = os.OpenRoot(filepath.Join(dir, "pki")); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, m.close())
		}
	}()
	if m.own, err = identity.Open(m.dir, identity.Client, cfg.Node.Name, log); err != nil {
		return nil, err
	}
	if m.serve, err = identity.Open(m.dir, identity.Server, cfg.Node.Name, log); err != nil {
		return nil, err
	}
	m.authority, err = m.dir.ReadFile(authorityFile)
	switch {
	case m.own.Valid() && err == nil:
		if _, err := authorityIn(m.authority, cfg.CAHash); err != nil {
			return nil, fmt.Errorf("%s has a certificate of another cluster; remove it to join this one: %w", m.dir.Name(), err)
		}
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case cfg.Token == "":
		return nil, errNoToken
	default:
		if err := m.introduce(ctx, cfg); err != nil {
			return nil, err
		}
	}
	if m.client, err = m.connect(https.Config{Certificate: m.own.Certificate}); err != nil {
		return nil, err
	}
	if !m.serve.Valid() {
		if err := m.serve.Obtain(ctx, m.client); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// connect makes a client for all control planes that are known. Each node begins with another one, so that they share the work.
func (m *membership) connect(cfg https.Config) (*https.Client, error) {
	learned, err := m.dir.ReadFile(serversFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := append(slices.Clone(m.servers), strings.Fields(string(learned))...)
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(m.node)) // never fails
	first := int(hash.Sum32() % uint32(len(all)))
	cfg.Server, cfg.Servers = all[first], append(slices.Clone(all[first+1:]), all[:first]...)
	cfg.CAData, cfg.ServerName, cfg.UserAgent, cfg.Dial = m.authority, planeName, "keelson-node", m.dial
	return https.New(cfg)
}

// introduce gets the node's first certificate with a token, after the cluster has shown that it is the one that is meant.
func (m *membership) introduce(ctx context.Context, cfg *JoinConfig) error {
	var err error
	if m.authority, err = discover(ctx, cfg); err != nil {
		return err
	}
	c, err := m.connect(https.Config{Token: cfg.Token})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	node, err := client.For(c, kind.Node).Get(ctx, "", cfg.Node.Name)
	switch {
	case apierrors.IsUnauthorized(err):
		id, _, _ := strings.Cut(cfg.Token, ".")
		return fmt.Errorf("the cluster does not accept the token %s: it is over, or was deleted; Cluster.JoinToken makes another one: %w", id, err)
	case err == nil && controller.NodeReady(node):
		return fmt.Errorf("Node.Name: the cluster has a node %s, which is ready: choose another name, or give this machine the DataDir that it had", node.Name)
	case client.IgnoreNotFound(err) != nil && !apierrors.IsForbidden(err): // a token of somebody else's making may not be allowed to look
		return err
	}
	if err := m.own.Obtain(ctx, c); err != nil {
		return err
	}
	if err := m.tryNode(ctx, &cfg.Node); err != nil {
		return err
	}
	return m.keep(authorityFile, m.authority) // last: what is in dir is whole
}

func (m *membership) keep(name string, data []byte) error {
	return files.Replace(m.dir, name, data, 0o600)
}

// tryNode asks the cluster whether it would take the node as it is configured. The agent could only log that.
func (m *membership) tryNode(ctx context.Context, cfg *NodeConfig) error {
	c, err := m.connect(https.Config{Certificate: m.own.Certificate})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: cfg.Name, Labels: cfg.Kubelet.Labels}, Spec: corev1.NodeSpec{Taints: cfg.Kubelet.Taints}}
	if _, err := client.For(c, kind.Node).Create(ctx, node, client.DryRun()); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("Node.Kubelet: the cluster does not take this node: %w", err)
	}
	return nil
}

// discover asks for the cluster's authority, of somebody who may be anybody, and checks that it is the one that was named.
func discover(ctx context.Context, cfg *JoinConfig) ([]byte, error) {
	c, err := https.New(https.Config{Server: cfg.Servers[0], Servers: cfg.Servers[1:], Insecure: true, Dial: cfg.Dial})
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	info, err := client.For(c, kind.ConfigMap).Get(ctx, metav1.NamespacePublic, clusterinfo.Name)
	switch {
	case apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err):
		return nil, fmt.Errorf("the cluster at %s lets no machine join yet; Cluster.JoinToken changes that: %w", cfg.Servers[0], err)
	case err != nil:
		return nil, fmt.Errorf("Servers: none of %s answers; want the address of a control plane that other machines reach: %w", strings.Join(cfg.Servers, ", "), err)
	}
	found, err := https.ParseKubeconfig([]byte(info.Data[clusterinfo.Kubeconfig]))
	if err != nil {
		return nil, fmt.Errorf("configmap %s: %w", info.Name, err)
	}
	authority, err := authorityIn(found.CAData, cfg.CAHash)
	if err != nil {
		return nil, fmt.Errorf("CAHash: this is not the cluster that is meant, or the hash is not what Cluster.CAHash answers there: %w", err)
	}
	return authority, nil
}

// authorityIn is the one certificate, of those that somebody says are the cluster's, whose key has a hash. No other is to be trusted.
func authorityIn(data []byte, hash string) ([]byte, error) {
	var found []string
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("its authority: %w", err)
		}
		got := pki.KeyHash(cert)
		if strings.EqualFold(got, hash) {
			return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: block.Bytes}), nil
		}
		found = append(found, got)
	}
	return nil, fmt.Errorf("its authority is %s, want %s", cmp.Or(strings.Join(found, ", "), "none"), hash)
}

// serverTLS is what the node's agent serves with: it checks certificates, and scraping decides about who has one and who has a token.
func (m *membership) serverTLS() *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(m.authority)
	return &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: m.serve.ForServer, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven}
}

// run renews the certificates and follows the control planes.
func (m *membership) run(g *group) {
	g.run("client certificate", func(ctx context.Context) error { return m.own.Run(ctx, m.client) })
	g.run("serving certificate", func(ctx context.Context) error { return m.serve.Run(ctx, m.client) })
	g.run("control planes", m.followPlanes)
}

func (m *membership) close() error {
	var errs []error
	if m.client != nil {
		errs = append(errs, m.client.Close())
	}
	return errors.Join(append(errs, m.dir.Close())...)
}

// planesEvery is how often a node looks whether control planes were added or have left. It may read the one object, and not watch it.
const planesEvery = 30 * time.Second

// followPlanes tells the client of the control planes that are endpoints of the API's Service, and notes them for the next start.
func (m *membership) followPlanes(ctx context.Context) error {
	var known []string
	for {
		e, err := client.For(m.client, kind.Endpoints).Get(ctx, metav1.NamespaceDefault, apiService)
		if err == nil {
			if now := planesOf(e); len(now) > 0 && !slices.Equal(now, known) {
				err = errors.Join(m.client.SetServers(append(slices.Clone(now), m.servers...)...), m.keep(serversFile, []byte(strings.Join(now, "\n")+"\n")))
				known = now
			}
		}
		if err != nil && ctx.Err() == nil {
			m.log.Info("look for control planes", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(planesEvery):
		}
	}
}

// planesOf are the URLs of the control planes that the Endpoints of the API's Service name, except those that only their own machine reaches.
func planesOf(e *corev1.Endpoints) []string {
	var out []string
	for _, s := range e.Subsets {
		for _, port := range s.Ports {
			for _, a := range s.Addresses {
				if ip, err := netip.ParseAddr(a.IP); err != nil || ip.IsLoopback() {
					continue
				}
				out = append(out, "https://"+net.JoinHostPort(a.IP, strconv.Itoa(int(port.Port))))
			}
		}
	}
	return out
}
