package controlplane

import (
	"fmt"
	"net"
	"os"
	"path/filepath"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// Kubeconfig writes a user's kubeconfig into the plane's directory, and returns its path.
func (p *Plane) Kubeconfig(user pki.Request) (string, error) {
	user.Client = true
	pair, err := p.Credentials.CA.Issue(user)
	if err != nil {
		return "", err
	}
	const name = "bench"
	file := filepath.Join(p.Dir, user.CommonName+".conf")
	return file, clientcmd.WriteToFile(clientcmdapi.Config{
		Clusters:  map[string]*clientcmdapi.Cluster{name: {Server: p.URL, CertificateAuthorityData: p.Credentials.CA.CertPEM()}},
		AuthInfos: map[string]*clientcmdapi.AuthInfo{name: {ClientCertificateData: pair.CertPEM, ClientKeyData: pair.KeyPEM}},
		Contexts:  map[string]*clientcmdapi.Context{name: {Cluster: name, AuthInfo: name}}, CurrentContext: name,
	}, file)
}

// Component starts kube-scheduler or kube-controller-manager next to kube-apiserver, with its user's kubeconfig and further arguments.
func (p *Plane) Component(binary, kubeconfig string, args ...string) (*Program, error) {
	addr, err := FreeAddr()
	if err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	at := func(name string) string { return filepath.Join(p.Dir, name) }
	program, err := Execute(binary, at(filepath.Base(binary)+".log"), addr, append(args,
		"--bind-address="+host, "--secure-port="+port, "--tls-cert-file="+at("server.crt"), "--tls-private-key-file="+at("server.key"),
		"--client-ca-file="+at("ca.crt"), "--authentication-skip-lookup", "--authorization-kubeconfig="+kubeconfig)...)
	if err != nil {
		return nil, err
	}
	p.Programs = append(p.Programs, program)
	return program, nil
}

// Controllers starts kube-controller-manager and kube-scheduler, and returns the kubeconfig that they use.
func (p *Plane) Controllers(manager, scheduler string) (kubeconfig string, err error) {
	if kubeconfig, err = p.Kubeconfig(pki.Request{CommonName: "admin", Organizations: []string{authn.GroupMasters}}); err != nil {
		return "", err
	}
	args := []string{"--kubeconfig=" + kubeconfig, "--leader-elect=false", "--kube-api-qps=100000", "--kube-api-burst=100000"}
	if _, err := p.Component(manager, kubeconfig, args...); err != nil {
		return "", err
	}
	_, err = p.Scheduler(scheduler, kubeconfig)
	return kubeconfig, err
}

// Scheduler is Component for kube-scheduler, without a client rate limit or leader election.
func (p *Plane) Scheduler(binary, kubeconfig string) (*Program, error) {
	file := filepath.Join(p.Dir, "scheduler.yaml")
	configuration := fmt.Appendf(nil, `apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: %q, qps: 100000, burst: 100000}
leaderElection: {leaderElect: false}
`, kubeconfig)
	if err := os.WriteFile(file, configuration, 0o600); err != nil {
		return nil, err
	}
	return p.Component(binary, kubeconfig, "--config="+file)
}
