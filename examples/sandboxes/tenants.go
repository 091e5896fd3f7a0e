package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
)

// namespace has the pools, the sandboxes and the tenants' tokens. Those tokens give no access to the cluster's API.
const namespace = "default"

func secretOf(token string) string { return fmt.Sprintf("token-%x", sha256.Sum256([]byte(token))) }

// invite prints a new token for a tenant. Deleting its Secret revokes it.
func invite(ctx context.Context, c client.Client, _ string, args []string) error {
	token, secret := rand.Text(), kind.Secret.New()
	secret.Namespace, secret.Name, secret.Labels = namespace, secretOf(token), map[string]string{tenantLabel: args[0]}
	if _, err := client.For(c, kind.Secret).Create(ctx, secret); err != nil {
		return err
	}
	_, err := fmt.Println(token)
	return err
}

// tenantOf returns the sender of a request.
func tenantOf(r *http.Request, c client.Client) (string, error) {
	token, _ := authn.BearerToken(r)
	secret, err := client.For(c, kind.Secret).Get(r.Context(), namespace, secretOf(token), client.Cached())
	if apierrors.IsNotFound(err) || (err == nil && secret.Labels[tenantLabel] == "") {
		return "", &gateway.Error{Code: http.StatusUnauthorized, Header: http.Header{"WWW-Authenticate": {"Bearer"}}}
	}
	if err != nil {
		return "", err
	}
	return secret.Labels[tenantLabel], nil
}

// owned returns a sandbox if it belongs to the sender of a request. For any other sender, it is not found.
func owned(r *http.Request, c client.Client, name string) (*Sandbox, error) {
	tenant, err := tenantOf(r, c)
	if err != nil {
		return nil, err
	}
	isOwned := func(s *Sandbox) bool { return s.Labels[tenantLabel] == tenant }
	return gateway.Find(r.Context(), client.For(c, sandboxes), namespace, name, isOwned)
}
