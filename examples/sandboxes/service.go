package main

import (
	"fmt"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
)

// route serves each sandbox at a subdomain, so that it has its own origin. The tenants' API is at the domain itself.
func route(r *http.Request, c client.Client) (gateway.Target, error) {
	sandbox, err := owned(r, c, gateway.Subdomain(r))
	if err != nil {
		return gateway.Target{}, err
	}
	return gateway.Target{Unit: sandbox, Port: "http", Tenant: sandbox.Labels[tenantLabel]}, nil
}

// claim gives a tenant a warm sandbox, and responds with its URL. The same ID gets the same sandbox again.
func claim(w http.ResponseWriter, r *http.Request, c client.Client) error {
	tenant, err := tenantOf(r, c)
	if err != nil {
		return err
	}
	id := tenant + "/" + r.PathValue("id")
	request := agent.ClaimRequest{Namespace: namespace, Set: r.PathValue("pool"), ID: id, Wait: 20 * time.Second}
	sandbox, err := agent.Claim(r.Context(), c, units.Units(), request, func(s *Sandbox) { s.Labels[tenantLabel] = tenant })
	if err == nil {
		fmt.Fprintf(w, "%s://%s.%s/\n", r.URL.Scheme, sandbox.Name, r.Host)
	}
	return err
}

// remove deletes a sandbox and its files.
func remove(w http.ResponseWriter, r *http.Request, c client.Client) error {
	sandbox, err := owned(r, c, r.PathValue("name"))
	if err != nil {
		return err
	}
	if err := client.For(c, sandboxes).Delete(r.Context(), namespace, sandbox.Name, client.IfUID(sandbox.UID)); err != nil {
		return err
	}
	fmt.Fprintln(w, "deleted")
	return nil
}
