package main

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
)

// service is what tenants see: an API at the domain, and each sandbox at a subdomain, so that it has its own origin.
type service struct {
	client client.Client
	domain string // with a port, unless that is the default
}

func (s *service) handler(cfg gateway.Config) (http.Handler, error) {
	toSandboxes, err := gateway.New(s.client, sandboxes.Kind(), s.route, cfg)
	api := http.NewServeMux()
	api.Handle("PUT /pools/{pool}/claims/{id}", endpoint(s.claim))
	api.Handle("DELETE /sandboxes/{name}", endpoint(s.delete))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host == s.domain {
			api.ServeHTTP(w, r)
		} else {
			toSandboxes.ServeHTTP(w, r)
		}
	}), err
}

func (s *service) route(r *http.Request) (gateway.Target, error) {
	name, ok := strings.CutSuffix(r.Host, "."+s.domain)
	if !ok || name == "" {
		return gateway.Target{}, &gateway.Error{Code: http.StatusMisdirectedRequest}
	}
	sandbox, err := s.owned(r, name)
	if err != nil {
		return gateway.Target{}, err
	}
	return gateway.Target{Unit: sandbox, Port: "http", Tenant: sandbox.Labels[tenantLabel]}, nil
}

// claim gives a tenant a warm sandbox, and returns its URL. The same ID gets the same sandbox again.
func (s *service) claim(r *http.Request) (string, error) {
	tenant, err := s.tenantOf(r)
	if err != nil {
		return "", err
	}
	id := tenant + "/" + r.PathValue("id")
	request := agent.ClaimRequest{Namespace: namespace, Set: r.PathValue("pool"), ID: id, Wait: 20 * time.Second}
	sandbox, err := agent.Claim(r.Context(), s.client, units.Units(), request, func(s *Sandbox) { s.Labels[tenantLabel] = tenant })
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("http://%s.%s/", sandbox.Name, s.domain), nil
}

// delete removes a sandbox and its files.
func (s *service) delete(r *http.Request) (string, error) {
	sandbox, err := s.owned(r, r.PathValue("name"))
	if err != nil {
		return "", err
	}
	return "deleted", client.For(s.client, sandboxes).Delete(r.Context(), namespace, sandbox.Name, client.IfUID(sandbox.UID))
}

// endpoint is a function of the API, which returns one line.
type endpoint func(*http.Request) (string, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	line, err := e(r)
	rejection, rejected := errors.AsType[*gateway.Error](err)
	switch {
	case err == nil:
		fmt.Fprintln(w, line)
	case rejected:
		rejection.ServeHTTP(w, r)
	case apierrors.IsNotFound(err), apierrors.IsBadRequest(err):
		http.Error(w, err.Error(), http.StatusBadRequest)
	default:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
