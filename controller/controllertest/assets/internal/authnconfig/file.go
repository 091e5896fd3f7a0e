package authnconfig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// file is an AuthenticationConfiguration of apiserver.config.k8s.io.
type file struct {
	APIVersion string     `json:"apiVersion"`
	Kind       string     `json:"kind"`
	JWT        []JWT      `json:"jwt"`
	Anonymous  *Anonymous `json:"anonymous"`
}

// Anonymous specifies whether requests without credentials are allowed. With conditions, they are allowed on those paths only.
type Anonymous struct {
	Enabled    bool        `json:"enabled"`
	Conditions []Condition `json:"conditions"`
}

// Condition names a path.
type Condition struct {
	Path string `json:"path"`
}

// loaded is one version of the file.
type loaded struct {
	data      []byte
	providers authn.Reviewer
	anonymous *Anonymous
}

// Open reads a file. The authenticator reads it again for each JWT, and keeps the last valid version if that fails.
// It reports a version that it rejects on standard error, once.
func Open(name string) (authn.Authenticator, *Anonymous, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, nil, err
	}
	first, err := load(data)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	var current atomic.Pointer[loaded]
	current.Store(first)
	return authn.TokenFunc(func(ctx context.Context, token string) (authn.User, bool, error) {
		if _, ok := authn.ClaimedIssuer(token); !ok {
			return authn.User{}, false, nil
		}
		if data, err := os.ReadFile(name); err == nil && !bytes.Equal(data, current.Load().data) {
			next, err := current.Load().reload(data)
			if err != nil {
				fmt.Fprintf(os.Stderr, "%s: keeping the previous configuration: %v\n", name, err)
			}
			current.Store(next)
		}
		identity, ok, err := current.Load().providers.Review(ctx, token)
		return identity.User, ok, err
	}), first.anonymous, nil
}

// reload returns the configuration that applies once the file holds data. With an error, that is the configuration of l.
func (l *loaded) reload(data []byte) (*loaded, error) {
	next, err := load(data)
	if err == nil && !reflect.DeepEqual(next.anonymous, l.anonymous) {
		err = errors.New("anonymous: a change needs a restart")
	}
	if err != nil {
		return &loaded{data: data, providers: l.providers, anonymous: l.anonymous}, err
	}
	return next, nil
}

func load(data []byte) (*loaded, error) {
	var f file
	if err := yamlfile.Unmarshal(data, &f); err != nil {
		return nil, err
	}
	version, ours := strings.CutPrefix(f.APIVersion, "apiserver.config.k8s.io/")
	if !ours || f.Kind != "AuthenticationConfiguration" || !slices.Contains([]string{"v1", "v1beta1", "v1alpha1"}, version) {
		return nil, fmt.Errorf("%s %s: want an AuthenticationConfiguration of apiserver.config.k8s.io/v1", f.APIVersion, f.Kind)
	}
	if f.Anonymous != nil && !f.Anonymous.Enabled && len(f.Anonymous.Conditions) > 0 {
		return nil, errors.New("anonymous.conditions need anonymous.enabled: true")
	}
	var all []authn.Authenticator
	for i, jwt := range f.JWT {
		if slices.ContainsFunc(f.JWT[:i], func(other JWT) bool { return other.Issuer.URL == jwt.Issuer.URL }) {
			return nil, fmt.Errorf("jwt[%d].issuer.url: %q is given twice", i, jwt.Issuer.URL)
		}
		provider, err := jwt.Authenticator(strings.Fields("RS256 RS384 RS512 ES256 ES384 ES512 PS256 PS384 PS512"))
		if err != nil {
			return nil, fmt.Errorf("jwt[%d]: %w", i, err)
		}
		all = append(all, provider)
	}
	return &loaded{data: data, providers: authn.Union(all...).(authn.Reviewer), anonymous: f.Anonymous}, nil
}
