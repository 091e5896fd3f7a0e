package controlplane_test

import (
	"fmt"
	"log"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
)

func ExampleNewSecret() {
	// Once, before anything runs. Members get the secret, and agents only the credential.
	secret := controlplane.NewSecret()
	credential, err := controlplane.AgentCredential(secret)
	if err != nil {
		log.Fatal(err)
	}

	urls := []string{"https://a:6443", "https://b:6443", "https://c:6443"}
	member := controlplane.Config{DataDir: "data", Listen: ":6443", Join: controlplane.JoinConfig{Servers: urls, Secret: secret}}
	worker := agent.Config{DataDir: "data", Servers: urls, Token: credential}
	fmt.Printf("%.17s...\n%.16s...\n", member.Join.Secret, worker.Token)
	// Output:
	// keelson-secret-1-...
	// keelson-agent-1-...
}

func TestMistakesWithASecret(t *testing.T) {
	secret, urls := controlplane.NewSecret(), []string{"https://a:6443", "https://b:6443"}
	credential, err := controlplane.AgentCredential(secret)
	require.NoError(t, err)
	hash := "sha256:" + strings.Repeat("0", 64)

	for want, join := range map[string]controlplane.JoinConfig{
		"Secret: it does not begin with":       {Servers: urls, Secret: "hunter2"},
		"Secret: it is the agents' credential": {Servers: urls, Secret: credential},
		"Servers has 0 URLs":                   {Secret: secret},
		"Servers has 8 URLs":                   {Servers: strings.Fields(strings.Repeat("https://a ", 8)), Secret: secret},
		`Servers[1]: "https://A:443/"`:         {Servers: []string{"https://a", "https://A:443/"}, Secret: secret},
		`Servers[0]: "https://0.0.0.0:6443"`:   {Servers: []string{"https://0.0.0.0:6443"}, Secret: secret},
		"Name is set":                          {Servers: urls, Secret: secret, Name: "a"},
		`Address: "c:6443", want one of`:       {Servers: urls, Secret: secret, Address: "c:6443"},
		"set both or neither":                  {Servers: urls, Secret: secret, CAHash: hash},
		"in another field than Secret":         {Servers: urls, CAHash: secret},
	} {
		_, err := controlplane.New(controlplane.Config{DataDir: "unused", Listen: "127.0.0.1:0", Join: join})
		require.ErrorContains(t, err, want)
		require.False(t, clustersecret.Appears(err.Error()), err)
	}

	for want, cfg := range map[string]agent.Config{
		"Token: it is the cluster's secret": {Servers: urls, Token: secret},
		"Token: it has 100 characters":      {Servers: urls, Token: credential[:100]},
		"unset CAHash":                      {Servers: urls, Token: credential, CAHash: hash},
		"belongs in Token":                  {Servers: urls, CAHash: credential},
	} {
		machine := servers.New()
		machine.Name = "a"
		cfg.DataDir, cfg.Kind, cfg.Object = t.TempDir(), servers.Kind(), machine
		_, err := agent.Join(t.Context(), cfg)
		require.ErrorContains(t, err, want)
		require.False(t, clustersecret.Appears(err.Error()), err)
	}

	_, err = controlplane.AgentCredential(credential)
	require.ErrorContains(t, err, "it is the agents' credential")
}
