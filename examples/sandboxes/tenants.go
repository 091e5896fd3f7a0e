package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"time"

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
func (s *service) tenantOf(r *http.Request) (string, error) {
	token, _ := authn.BearerToken(r)
	secret, err := client.For(s.client, kind.Secret).Get(r.Context(), namespace, secretOf(token), client.Cached())
	if apierrors.IsNotFound(err) || err == nil && secret.Labels[tenantLabel] == "" {
		return "", &gateway.Error{Code: http.StatusUnauthorized, Header: http.Header{"WWW-Authenticate": {"Bearer"}}}
	}
	if err != nil {
		return "", err
	}
	return secret.Labels[tenantLabel], nil
}

// owned returns a sandbox if it belongs to the sender of a request. To any other it does not exist.
func (s *service) owned(r *http.Request, name string) (*Sandbox, error) {
	tenant, err := s.tenantOf(r)
	if err != nil {
		return nil, err
	}
	all := client.For(s.client, sandboxes)
	sandbox, err := all.Get(r.Context(), namespace, name, client.Cached())
	if err != nil || sandbox.Labels[tenantLabel] != tenant { // this member may not have seen the claim yet
		ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
		defer cancel()
		if sandbox, err = all.Get(ctx, namespace, name); ctx.Err() != nil {
			return nil, &gateway.Error{Code: http.StatusServiceUnavailable, Message: "no quorum of the control plane has responded"}
		}
	}
	if apierrors.IsNotFound(err) || err == nil && sandbox.Labels[tenantLabel] != tenant {
		return nil, &gateway.Error{Code: http.StatusNotFound}
	}
	return sandbox, err
}
