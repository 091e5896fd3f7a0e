package controlplane

import (
	"net"
	"os"
	"path/filepath"
)

// startKube executes kube-apiserver, with its files in dir.
func startKube(binary, dir, addr, etcdAddr string, c *Credentials) (*Program, error) {
	keys, err := c.CA.KeyPEM() // service account tokens are not used, but require a key
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{"ca.crt": c.CA.CertPEM(), "server.crt": c.Server.CertPEM, "server.key": c.Server.KeyPEM, "tokens.key": keys}
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return nil, err
		}
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	return Execute(binary, at("log"), addr,
		"--etcd-servers=http://"+etcdAddr,
		"--bind-address="+host, "--secure-port="+port,
		"--advertise-address=192.0.2.1", // it is only written into an EndpointSlice, and may not be loopback
		"--tls-cert-file="+at("server.crt"), "--tls-private-key-file="+at("server.key"), "--client-ca-file="+at("ca.crt"),
		"--authorization-mode=Node,RBAC",
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file="+at("ca.crt"), "--service-account-signing-key-file="+at("tokens.key"),
		"--service-cluster-ip-range=10.96.0.0/16",
	)
}
