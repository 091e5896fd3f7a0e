package systemobjects

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
)

// NewJoinToken creates a bootstrap token, and the other objects that a node needs to join with it. It requires Config.API.
func (r *Reconciler) NewJoinToken(ctx context.Context, valid time.Duration) (string, error) {
	if err := r.ensureJoinObjects(ctx); err != nil {
		return "", err
	}
	return r.NewToken(ctx, joinersGroup, valid, nil)
}

// NewToken creates a bootstrap token for a group, and the ConfigMap cluster-info. It requires Config.API.
func (r *Reconciler) NewToken(ctx context.Context, group string, valid time.Duration, extraData map[string][]byte) (string, error) {
	err := upsert(ctx, r.client, kind.ConfigMap, metav1.NamespacePublic, clusterinfo.Name, r.setClusterInfo)
	if err != nil {
		return "", err
	}
	id, secret := randomText(6), randomText(16)
	_, err = client.For(r.client, kind.Secret).Create(ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: "bootstrap-token-" + id},
		Type:       corev1.SecretTypeBootstrapToken,
		Data:       extraData,
		StringData: map[string]string{
			"token-id": id, "token-secret": secret, "expiration": time.Now().Add(valid).UTC().Format(time.RFC3339),
			"usage-bootstrap-authentication": "true", "usage-bootstrap-signing": "true", "auth-extra-groups": group,
		},
	})
	if err != nil {
		return "", err
	}
	return id + "." + secret, nil
}

// ensureJoinObjects creates the missing objects and leaves the others alone: an administrator may have changed them.
func (r *Reconciler) ensureJoinObjects(ctx context.Context) error {
	objects, err := r.cfg.Kinds.DecodeManifest(fmt.Appendf(nil, joinObjects, joinersGroup, trust.APIServerUser, kubeletDNS(r.cfg.DNS, hostnet.IP())))
	if err != nil {
		return err
	}
	errs := []error{r.ensureKubeadmConfig(ctx)}
	for _, o := range objects {
		errs = append(errs, create(ctx, r.client, o.Kind, o.Object))
	}
	return errors.Join(errs...)
}

// setClusterInfo makes the ConfigMap kube-public/cluster-info name this control plane and the CA.
func (r *Reconciler) setClusterInfo(m *corev1.ConfigMap) error {
	info, err := https.Kubeconfig{Server: r.cfg.API.URL, CAData: r.cfg.API.CA()}.Encode()
	if m.Data == nil {
		m.Data = map[string]string{}
	}
	m.Data[clusterinfo.Kubeconfig] = string(info)
	return err
}

// refreshClusterInfo rewrites cluster-info, if it exists, when it has another CA or names a control plane that is gone.
func (r *Reconciler) refreshClusterInfo(ctx context.Context) error {
	m, found, err := get(ctx, r.client, kind.ConfigMap, metav1.NamespacePublic, clusterinfo.Name)
	if err != nil || !found {
		return err
	}
	if info, err := r.clusterInfo.parse(m.Data[clusterinfo.Kubeconfig]); err == nil && bytes.Equal(info.CAData, r.cfg.API.CA()) {
		if gone, err := r.isGone(ctx, info.Server); err != nil || !gone {
			return err
		}
	}
	_, err = client.For(r.client, kind.ConfigMap).Mutate(ctx, m.Namespace, m.Name, r.setClusterInfo)
	return client.IgnoreNotFound(err)
}

// parsedKubeconfig caches the last valid kubeconfig, because parsing YAML is the most expensive part of a resync that changes nothing.
type parsedKubeconfig struct {
	text   string
	config *https.Config
}

func (p *parsedKubeconfig) parse(text string) (*https.Config, error) {
	if p.config == nil || text != p.text {
		config, err := https.ParseKubeconfig([]byte(text))
		if err != nil {
			return nil, err
		}
		p.text, p.config = text, &config
	}
	return p.config, nil
}

// isGone reports whether a URL has an IP address at which no control plane is known.
func (r *Reconciler) isGone(ctx context.Context, server string) (bool, error) {
	u, err := url.Parse(server)
	isIP := err == nil && net.ParseIP(u.Hostname()) != nil
	if !isIP || server == r.cfg.API.URL || slices.Contains(r.cfg.API.Hosts, u.Hostname()) {
		return false, nil
	}
	servers, err := nodebootstrap.Servers(ctx, r.client)
	if r.cfg.Store.Name() != "" && !slices.Contains(servers, r.cfg.API.URL) {
		return false, err // this member would be no better
	}
	return !slices.Contains(servers, server), err
}

// kubeletDNS returns the kubelet setting that gives pods the cluster's DNS server at the address at, if resolvers can
// reach it there. Without the setting, kubeadm uses the tenth cluster IP.
func kubeletDNS(at string, machine netip.Addr) string {
	if at == "" {
		return ""
	}
	server, err := net.ResolveTCPAddr("tcp", at)
	if err != nil || server.Port != 53 {
		return ""
	}
	ip := server.AddrPort().Addr().Unmap()
	if !ip.IsValid() || ip.IsUnspecified() {
		ip = machine
	}
	if !ip.IsValid() || ip.IsLoopback() {
		return ""
	}
	return fmt.Sprintf("clusterDNS: [%q]", ip)
}

// randomText returns n random letters and digits.
func randomText(n int) string {
	const letters = "abcdefghijklmnopqrstuvwxyz234567" // 32, so that all are equally likely
	out := make([]byte, n)
	_, _ = rand.Read(out) // never fails
	for i := range out {
		out[i] = letters[out[i]%32]
	}
	return string(out)
}
