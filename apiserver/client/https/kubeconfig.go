package https

import (
	"cmp"
	"errors"
	"fmt"

	authenticationv1 "k8s.io/api/authentication/v1"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// Kubeconfig is what kubectl needs to know to reach a server as one user: a file with one cluster, user and context.
type Kubeconfig struct {
	Name       string // of the cluster, user and context; empty means keelson
	Server     string // URL; required
	CAData     []byte // PEM of the authority of the server's certificate
	ServerName string // name that the server's certificate has, when it is not the URL's host
	CertData   []byte // PEM of the user's certificate, with KeyData; or Token
	KeyData    []byte
	Token      string
	Namespace  string // that commands use by default; empty means default

	// Servers are the URLs of further members, as in Config. They are written as an extension, which kubectl ignores. So does
	// LoadKubeconfig once the file's server has been changed to a URL that is not among them.
	Servers []string
}

const defaultName = "keelson"

// serversExtension is the name of a cluster's extension that holds a serverList.
const serversExtension = "keelson.dev/servers"

type serverList struct {
	Servers []string `json:"servers"` // including the cluster's own
}

// file is the format. Source: k8s.io/client-go/tools/clientcmd/api/v1.
type file struct {
	APIVersion     string           `json:"apiVersion"`
	Kind           string           `json:"kind"`
	Clusters       []writtenCluster `json:"clusters"`
	Contexts       []namedContext   `json:"contexts"`
	CurrentContext string           `json:"current-context"`
	Users          []namedUser      `json:"users"`
}

type namedCluster struct {
	Name    string  `json:"name"`
	Cluster cluster `json:"cluster"`
}

// writtenCluster is a namedCluster whose extensions can be encoded.
type writtenCluster struct {
	Name    string `json:"name"`
	Cluster struct {
		cluster
		Extensions []map[string]any `json:"extensions,omitempty"`
	} `json:"cluster"`
}

type cluster struct {
	Server     string `json:"server"`
	ServerName string `json:"tls-server-name,omitempty"`
	Insecure   bool   `json:"insecure-skip-tls-verify,omitempty"`
	CA         string `json:"certificate-authority,omitempty"`
	CAData     []byte `json:"certificate-authority-data,omitempty"`
	ProxyURL   string `json:"proxy-url,omitempty"`

	DisableCompression bool        `json:"disable-compression,omitempty"`
	Extensions         []extension `json:"extensions,omitempty"`

	PoolSize   int32  `json:"min-connection-pool-size,omitempty"` // tunes the transport of client-go, since Kubernetes 1.38
	APIVersion string `json:"api-version,omitempty"`              // obsolete and without effect in kubectl too, but Rancher's RKE writes it
}

type namedContext struct {
	Name    string      `json:"name"`
	Context userContext `json:"context"`
}

type userContext struct {
	Cluster   string `json:"cluster"`
	User      string `json:"user"`
	Namespace string `json:"namespace,omitempty"`

	Extensions []extension `json:"extensions,omitempty"`
}

type namedUser struct {
	Name string `json:"name"`
	User user   `json:"user"`
}

type user struct {
	Cert      string `json:"client-certificate,omitempty"`
	CertData  []byte `json:"client-certificate-data,omitempty"`
	Key       string `json:"client-key,omitempty"`
	KeyData   []byte `json:"client-key-data,omitempty"`
	Token     string `json:"token,omitempty"`
	TokenFile string `json:"tokenFile,omitempty"`
	Exec      any    `json:"exec,omitempty"`
	Provider  any    `json:"auth-provider,omitempty"`
	Username  string `json:"username,omitempty"`
	Password  string `json:"password,omitempty"`

	As       string                                 `json:"as,omitempty"`
	AsUID    string                                 `json:"as-uid,omitempty"`
	AsGroups []string                               `json:"as-groups,omitempty"`
	AsExtra  map[string]authenticationv1.ExtraValue `json:"as-user-extra,omitempty"`

	Extensions []extension `json:"extensions,omitempty"`
}

// extension is data that the format reserves for other tools. Only its form is checked.
type extension struct {
	Name      string         `json:"name"`
	Extension yamlfile.Value `json:"extension"`
}

// Encode gives the file's content.
func (k Kubeconfig) Encode() ([]byte, error) {
	if k.Server == "" {
		return nil, errors.New("kubeconfig: Server is required, such as https://127.0.0.1:6443")
	}
	name := cmp.Or(k.Name, defaultName)
	written := writtenCluster{Name: name}
	written.Cluster.cluster = cluster{Server: k.Server, ServerName: k.ServerName, CAData: k.CAData}
	if len(k.Servers) > 0 {
		all := serverList{append([]string{k.Server}, k.Servers...)}
		written.Cluster.Extensions = []map[string]any{{"name": serversExtension, "extension": all}}
	}
	data, err := yaml.Marshal(file{
		APIVersion: "v1", Kind: "Config", CurrentContext: name,
		Clusters: []writtenCluster{written},
		Contexts: []namedContext{{name, userContext{Cluster: name, User: name, Namespace: k.Namespace}}},
		Users:    []namedUser{{name, user{CertData: k.CertData, KeyData: k.KeyData, Token: k.Token}}},
	})
	if err != nil {
		return nil, fmt.Errorf("kubeconfig: %w", err)
	}
	return data, nil
}
