//go:build unix

package main

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
)

func TestSecretsAreMaskedInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, serverConfig())
		addTeam(t, fleet, "web", 1, WorkSpec{Script: `echo "logging in with $PASSWORD"`, Secret: "login"})
		secret := kind.Secret.New()
		secret.Namespace, secret.Name, secret.StringData = "web", "login", map[string]string{"PASSWORD": "correct horse"}
		_, err := client.For(fleet.Client(), kind.Secret).Create(t.Context(), secret)
		require.NoError(t, err)
		fleet.AddAgent(runnerConfig(runnerWithCPUs("r1", 1), runScript))
		agenttest.WaitFor(fleet, jobs, "web", "job-0", func(w *Work) bool { return w.Status.Ended() })

		log, err := client.For(fleet.Client(), jobs).Stream(t.Context(), "web", "job-0", "log", nil)
		require.NoError(t, err)
		defer log.Close()
		text, err := io.ReadAll(log)
		require.NoError(t, err)
		require.Equal(t, "logging in with ***\n", string(text))
	})
}
