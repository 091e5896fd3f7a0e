package credentialprovider

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	configv1 "k8s.io/kubelet/config/v1"
	protocol "k8s.io/kubelet/pkg/apis/credentialprovider/v1"

	"github.com/keelson-dev/keelson/internal/image/imageref"
)

const (
	timeout   = time.Minute
	maxStdout = 1 << 20
	maxStderr = 1 << 10
)

// Providers are a node's credential providers, in the order of their configuration. A nil value has no providers.
type Providers []*provider

// Credential is a username and password for the images that match Pattern.
type Credential struct{ Pattern, Username, Password string }

// Credentials returns the credentials of the providers that match a repository, and the errors of those that failed.
func (ps Providers) Credentials(ctx context.Context, repository string) ([]Credential, error) {
	var out []Credential
	var errs []error
	for _, p := range ps {
		if !slices.ContainsFunc(p.config.MatchImages, func(pattern string) bool { return imageref.Matches(pattern, repository) }) {
			continue
		}
		some, err := p.credentials(ctx, repository)
		if err != nil {
			errs = append(errs, fmt.Errorf("credential provider %s: %w", p.config.Name, err))
		}
		out = append(out, some...)
	}
	return out, errors.Join(errs...)
}

type provider struct {
	config     configv1.CredentialProvider
	executable string
	timeout    time.Duration
	running    chan struct{} // holds a token while the executable runs

	mu    sync.Mutex // only held briefly
	cache map[cacheKey]cached
}

type cacheKey struct {
	scope protocol.PluginCacheKeyType
	name  string
}

type cached struct {
	credentials []Credential
	expires     time.Time
}

// cacheKeys returns the keys under which credentials for a repository may be cached, the most specific first.
func cacheKeys(repository string) []cacheKey {
	registry, _, _ := strings.Cut(repository, "/")
	return []cacheKey{{protocol.ImagePluginCacheKeyType, repository}, {protocol.RegistryPluginCacheKeyType, registry}, {protocol.GlobalPluginCacheKeyType, ""}}
}

func (p *provider) credentials(ctx context.Context, repository string) ([]Credential, error) {
	keys := cacheKeys(repository)
	if out, ok := p.lookup(keys); ok {
		return out, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, p.timeout, fmt.Errorf("no response within %v", p.timeout))
	defer cancel()
	select {
	case p.running <- struct{}{}:
		defer func() { <-p.running }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if out, ok := p.lookup(keys); ok {
		return out, nil
	}
	resp, err := p.run(ctx, repository)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(keys, func(k cacheKey) bool { return k.scope == resp.CacheKeyType })
	if i < 0 {
		return nil, fmt.Errorf("the response has cacheKeyType %q: want Image, Registry or Global", resp.CacheKeyType)
	}
	var out []Credential
	for pattern, auth := range resp.Auth {
		out = append(out, Credential{pattern, auth.Username, auth.Password})
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cache[keys[i]] = cached{out, time.Now().Add(cmp.Or(resp.CacheDuration, p.config.DefaultCacheDuration).Duration)}
	return out, nil
}

func (p *provider) lookup(keys []cacheKey) ([]Credential, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(p.cache, func(_ cacheKey, c cached) bool { return !now.Before(c.expires) })
	for _, key := range keys {
		if c, ok := p.cache[key]; ok {
			return c.credentials, true
		}
	}
	return nil, false
}

// run executes the provider. Its errors never quote the standard output, which may hold a password.
func (p *provider) run(ctx context.Context, repository string) (*protocol.CredentialProviderResponse, error) {
	request, err := json.Marshal(protocol.CredentialProviderRequest{
		TypeMeta: metav1.TypeMeta{APIVersion: protocolVersion, Kind: "CredentialProviderRequest"}, Image: repository,
	})
	if err != nil {
		return nil, err
	}
	stdout, stderr := &prefix{limit: maxStdout}, &prefix{limit: maxStderr}
	cmd := exec.CommandContext(ctx, p.executable, p.config.Args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.Env = bytes.NewReader(append(request, '\n')), stdout, stderr, os.Environ()
	cmd.WaitDelay = time.Second // a child may keep the pipes open
	for _, e := range p.config.Env {
		cmd.Env = append(cmd.Env, e.Name+"="+e.Value)
	}
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return nil, fmt.Errorf("%w; standard error: %q", cmp.Or(context.Cause(ctx), err), bytes.TrimSpace(stderr.data))
	}
	var resp protocol.CredentialProviderResponse
	if json.Unmarshal(stdout.data, &resp) != nil || resp.APIVersion != protocolVersion || resp.Kind != "CredentialProviderResponse" {
		return nil, fmt.Errorf("its output is not a CredentialProviderResponse of %s in JSON", protocolVersion)
	}
	return &resp, nil
}

// prefix keeps the first bytes written to it.
type prefix struct {
	data  []byte
	limit int
}

func (p *prefix) Write(b []byte) (int, error) {
	p.data = append(p.data, b[:min(len(b), p.limit-len(p.data))]...)
	return len(b), nil
}
