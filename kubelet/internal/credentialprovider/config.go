package credentialprovider

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	configv1 "k8s.io/kubelet/config/v1"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

const (
	configVersion   = "kubelet.config.k8s.io/v1"
	configKind      = "CredentialProviderConfig"
	protocolVersion = "credentialprovider.kubelet.k8s.io/v1"
)

// Load reads a configuration file, or the JSON and YAML files of a directory, and finds the providers' executables in binDir.
func Load(config, binDir string) (Providers, error) {
	binDir, err := filepath.Abs(binDir)
	if err != nil {
		return nil, err
	}
	names := []string{config}
	if entries, err := os.ReadDir(config); err == nil {
		names = nil
		for _, e := range entries {
			if !e.IsDir() && slices.Contains([]string{".json", ".yaml", ".yml"}, filepath.Ext(e.Name())) {
				names = append(names, filepath.Join(config, e.Name()))
			}
		}
	}
	var out Providers
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		var file configv1.CredentialProviderConfig
		if err := yamlfile.Unmarshal(data, &file); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if file.APIVersion != configVersion || file.Kind != configKind {
			return nil, fmt.Errorf("%s: apiVersion %q and kind %q: want %s and %s", name, file.APIVersion, file.Kind, configVersion, configKind)
		}
		for i, c := range file.Providers {
			p, err := newProvider(c, binDir)
			if err == nil && slices.ContainsFunc(out, func(o *provider) bool { return o.config.Name == c.Name }) {
				err = fmt.Errorf("name %q is used twice", c.Name)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: providers[%d]: %w", name, i, err)
			}
			out = append(out, p)
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%s has no providers: want at least one", config)
	}
	return out, nil
}

func newProvider(c configv1.CredentialProvider, binDir string) (*provider, error) {
	isFileName := c.Name != "" && c.Name != "." && c.Name != ".." && !strings.ContainsAny(c.Name, `/\ `)
	switch {
	case !isFileName:
		return nil, fmt.Errorf("name %q: want the name of a file in %s", c.Name, binDir)
	case c.APIVersion != protocolVersion:
		return nil, fmt.Errorf("apiVersion %q: want %s", c.APIVersion, protocolVersion)
	case len(c.MatchImages) == 0:
		return nil, errors.New("matchImages is required, such as *.example.com")
	case c.DefaultCacheDuration == nil || c.DefaultCacheDuration.Duration < 0:
		return nil, errors.New("defaultCacheDuration is required: want 0s or more")
	case c.TokenAttributes != nil:
		return nil, errors.New("tokenAttributes is not supported: use a provider that authenticates as the node")
	}
	for i, e := range c.Env {
		if e.Name == "" || strings.Contains(e.Name, "=") {
			return nil, fmt.Errorf("env[%d].name: want the name of a variable, without = and its value", i)
		}
	}
	for _, pattern := range c.MatchImages {
		u, err := url.Parse("https://" + pattern)
		if err == nil {
			_, err = path.Match(u.Hostname(), "")
		}
		malformed := err != nil || u.Hostname() == "" || strings.Contains(pattern, "://")
		if malformed || strings.Contains(u.Path, "*") {
			return nil, fmt.Errorf("matchImages %q: want HOST[:PORT][/PATH], with globs in the host only", pattern)
		}
	}
	executable, err := exec.LookPath(filepath.Join(binDir, c.Name))
	if err != nil {
		return nil, err
	}
	return &provider{config: c, executable: executable, timeout: timeout, running: make(chan struct{}, 1), cache: map[cacheKey]cached{}}, nil
}
