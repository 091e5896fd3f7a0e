package controlplane

import (
	"fmt"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
)

// NewSecret generates a value for JoinConfig.Secret, with 256 random bits. Call it once for a cluster, and keep the result like a private
// key: whoever has it can become a member, and read and change everything.
func NewSecret() string { return clustersecret.New() }

// AgentCredential returns the agent.Config.Token for a cluster with the given JoinConfig.Secret. It needs no running cluster, and always
// returns the same value for a secret. For several secrets, separated by commas, it returns their credentials in the same form.
//
// An agent verifies the cluster with the credential, and enrolls as with a token that has no name and does not expire. Its holder can
// neither pose as the cluster nor become a member, so give agents only the result, and never the secret.
func AgentCredential(secret string) (string, error) {
	secrets, err := clustersecret.Parse(secret)
	if err != nil {
		return "", fmt.Errorf("keelson: AgentCredential: the secret: %w", err)
	}
	return secrets.Credential(), nil
}
