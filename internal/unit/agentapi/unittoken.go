package agentapi

import (
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	// TokensSubresource of a unit returns UnitTokens to its agent, in JSON. The parameter "binding" has the BindingID.
	TokensSubresource = "keelson-tokens"

	// TokenDirVariable names the directory in which a unit's processes find its tokens.
	TokenDirVariable = "KEELSON_TOKEN_DIR"

	maxAudiences = 8
)

// UnitTokens has a token for each audience of a binding.
type UnitTokens struct {
	// Version is the same for tokens that are equally valid, so that an agent keeps those that are in use.
	Version string            `json:"version"`
	Tokens  map[string]string `json:"tokens"`
}

// ValidateAudiences checks Needs.Tokens. A valid audience is also a valid file name.
func ValidateAudiences(audiences []string) error {
	if len(audiences) > maxAudiences {
		return fmt.Errorf("it needs tokens for %d audiences, want at most %d", len(audiences), maxAudiences)
	}
	for i, audience := range audiences {
		if len(validation.IsDNS1123Subdomain(audience)) > 0 {
			return fmt.Errorf("it needs a token for the audience %q, want a DNS name in lowercase, such as artifacts", audience)
		}
		if slices.Contains(audiences[:i], audience) {
			return fmt.Errorf("it needs two tokens for the audience %s, want each audience once", audience)
		}
	}
	return nil
}
