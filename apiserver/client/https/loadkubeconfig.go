package https

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// FromKubeconfig creates a client from a kubeconfig's current context, as LoadKubeconfig reads it.
//
// When the file changes, the client uses its new client certificate, token and CAs within seconds. It keeps using the same context while
// the file has it, and ignores a file that is invalid, is for another cluster or changes the impersonation. It reads a tokenFile again
// every minute.
func FromKubeconfig(path string) (*Client, error) {
	loaded, err := loadKubeconfig(path, "")
	if err != nil {
		return nil, err
	}
	cfg := loaded.Config
	private.Of(&cfg).Kubeconfig = path
	if cfg.Insecure && len(cfg.CAData) > 0 {
		return nil, fmt.Errorf("kubeconfig %s: want certificate-authority or insecure-skip-tls-verify, not both", path)
	}
	c, err := New(cfg)
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	if loaded.tokenPath != "" {
		c.tokenFile = newTokenFile(loaded.tokenPath, cfg.Token)
	}
	return c, nil
}

// LoadKubeconfig reads a kubeconfig's current context as a Config, for callers that want to modify it. The files that it names
// are read once, relative to it.
//
// It rejects unknown fields, proxy-url, exec, auth-provider, username and password, except in entries that the current context does
// not use. The context's namespace has no effect, since each request names its own. Preferences, extensions and
// min-connection-pool-size are for other tools, except for the extension that holds [Kubeconfig].Servers.
func LoadKubeconfig(path string) (Config, error) {
	loaded, err := loadKubeconfig(path, "")
	return loaded.Config, err
}

// loadedKubeconfig is one context of a kubeconfig.
type loadedKubeconfig struct {
	Config
	context         string
	path, tokenPath string // absolute; either may be empty
}

// loadKubeconfig reads the preferred context if the file has it, and otherwise the current one.
func loadKubeconfig(path, preferred string) (loadedKubeconfig, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return loadedKubeconfig{}, fmt.Errorf("kubeconfig: %w", err)
	}
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return loadedKubeconfig{}, fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	locate := func(name string) string {
		if name == "" || filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(dir, name)
	}
	loaded, err := parseKubeconfig(data, preferred, func(name string) ([]byte, error) { return os.ReadFile(locate(name)) })
	if err != nil {
		return loadedKubeconfig{}, fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	loaded.path, loaded.tokenPath = locate(filepath.Base(path)), locate(loaded.tokenPath)
	return loaded, nil
}

// ParseKubeconfig is like LoadKubeconfig, but parses a self-contained kubeconfig that refers to no files.
func ParseKubeconfig(data []byte) (Config, error) {
	loaded, err := parseKubeconfig(data, "", func(name string) ([]byte, error) {
		return nil, fmt.Errorf("it names the file %s, and there are only these bytes", name)
	})
	if err != nil {
		return Config{}, fmt.Errorf("kubeconfig: %w", err)
	}
	return loaded.Config, nil
}

// kubeconfigIndex is a kubeconfig whose entries are not decoded yet. Many tools write to one file, and an entry of another
// context must not make the current one unusable.
type kubeconfigIndex struct {
	APIVersion     string           `json:"apiVersion"`
	Kind           string           `json:"kind"`
	Clusters       []yamlfile.Value `json:"clusters"`
	Contexts       []yamlfile.Value `json:"contexts"`
	CurrentContext string           `json:"current-context"`
	Users          []yamlfile.Value `json:"users"`
	Extensions     []extension      `json:"extensions"`
	Preferences    struct {
		Colors     bool        `json:"colors"`
		Extensions []extension `json:"extensions"`
	} `json:"preferences"`
}

func parseKubeconfig(data []byte, preferred string, read func(name string) ([]byte, error)) (_ loadedKubeconfig, err error) {
	var cfg Config
	var f kubeconfigIndex
	if err := yamlfile.UnmarshalWithLists(data, &f, "clusters", "contexts", "users"); err != nil {
		return loadedKubeconfig{}, err
	}
	if cmp.Or(f.APIVersion, "v1") != "v1" || cmp.Or(f.Kind, "Config") != "Config" {
		return loadedKubeconfig{}, fmt.Errorf("apiVersion %q and kind %q: want v1 and Config", f.APIVersion, f.Kind)
	}
	if preferred != "" && decodeEntry(f.Contexts, "contexts", preferred, new(namedContext)) == nil {
		f.CurrentContext = preferred
	}
	var ctx namedContext
	if err := decodeEntry(f.Contexts, "contexts", f.CurrentContext, &ctx); err != nil {
		return loadedKubeconfig{}, fmt.Errorf("current-context %q: %w", f.CurrentContext, err)
	}
	var c namedCluster
	if err = decodeEntry(f.Clusters, "clusters", ctx.Context.Cluster, &c); err == nil {
		err = c.Cluster.into(&cfg, read)
	}
	if err != nil {
		return loadedKubeconfig{}, fmt.Errorf("cluster %q: %w", ctx.Context.Cluster, err)
	}
	var u namedUser
	if err = decodeEntry(f.Users, "users", ctx.Context.User, &u); err == nil {
		err = u.User.into(&cfg, read)
	}
	if err != nil {
		return loadedKubeconfig{}, fmt.Errorf("user %q: %w", ctx.Context.User, err)
	}
	return loadedKubeconfig{Config: cfg, context: f.CurrentContext, tokenPath: u.User.TokenFile}, nil
}

// decodeEntry decodes the one entry of a list that has a name.
func decodeEntry(entries []yamlfile.Value, list, name string, out any) error {
	var names []string
	found := false
	for _, entry := range entries {
		var other string
		if entry.Field("name").Decode(&other) != nil {
			continue
		}
		names = append(names, other)
		if other != name {
			continue
		}
		if found {
			return fmt.Errorf("two %s have this name: want one", list)
		}
		found = true
		if err := entry.Decode(out); err != nil {
			return err
		}
	}
	if found {
		return nil
	}
	missing := fmt.Errorf("not among the file's %s: want one of %q", list, names)
	for _, entry := range entries { // A mistake may hide the name.
		if err := entry.Decode(new(map[string]yamlfile.Value)); err != nil {
			return fmt.Errorf("%w; %w", missing, err)
		}
	}
	return missing
}

func (c cluster) into(cfg *Config, read func(string) ([]byte, error)) (err error) {
	if c.ProxyURL != "" {
		return errors.New("proxy-url is not supported: set Config.Dial, or use restconfig.Client")
	}
	if cfg.CAData, err = inline(c.CAData, c.CA, read); err != nil {
		return fmt.Errorf("certificate-authority: %w", err)
	}
	cfg.Server, cfg.ServerName, cfg.Insecure, cfg.DisableCompression = c.Server, c.ServerName, c.Insecure, c.DisableCompression
	for _, e := range c.Extensions {
		if e.Name != serversExtension {
			continue
		}
		var all serverList
		if err := e.Extension.Decode(&all); err != nil {
			return err
		}
		if at := slices.Index(all.Servers, c.Server); at >= 0 {
			cfg.Servers = slices.Delete(all.Servers, at, at+1)
		}
	}
	return nil
}

func (u user) into(cfg *Config, read func(string) ([]byte, error)) (err error) {
	const only = "only certificates and tokens are supported, no exec, auth-provider or password: use restconfig.Client for those"
	switch {
	case u.Exec != nil:
		return errors.New("exec: " + only)
	case u.Provider != nil:
		return errors.New("auth-provider: " + only)
	case u.Username != "":
		return errors.New("username: " + only)
	case u.Password != "":
		return errors.New("password: " + only)
	}
	cfg.Impersonate = authenticationv1.UserInfo{Username: u.As, UID: u.AsUID, Groups: u.AsGroups, Extra: u.AsExtra}
	if cfg.CertData, err = inline(u.CertData, u.Cert, read); err != nil {
		return fmt.Errorf("client-certificate: %w", err)
	}
	if cfg.KeyData, err = inline(u.KeyData, u.Key, read); err != nil {
		return fmt.Errorf("client-key: %w", err)
	}
	cfg.Token = strings.TrimSpace(u.Token)
	if u.TokenFile == "" {
		return nil
	}
	token, err := readTokenFile(u.TokenFile, read) // as in client-go, the file takes precedence if it can be read
	if err != nil && cfg.Token == "" {
		return fmt.Errorf("tokenFile: %w", err)
	}
	cfg.Token = cmp.Or(token, cfg.Token)
	return nil
}

func inline(data []byte, name string, read func(string) ([]byte, error)) ([]byte, error) {
	if len(data) > 0 || name == "" {
		return data, nil
	}
	return read(name)
}
