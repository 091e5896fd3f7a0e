package assembly

import (
	"errors"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// gatewayRole is the name of the role that a gateway's part defines.
const gatewayRole = "gateway"

// Gateway is the content of a gateway.Definition.
type Gateway struct {
	Units         *kind.Kind
	Reads         []Grant
	Users, Groups []string
	Handlers      any   // of a type of package gateway, which an agent does not link
	Err           error // of the part's methods
}

func (g Gateway) addTo(p *Plan) error {
	if p.Gateway != nil {
		return errors.New("gateway.Define is listed twice: an application has one gateway; serve others with gateway.NewServer")
	}
	p.Gateway = &g
	if g.Err != nil {
		return fmt.Errorf("gateway.Define: %w", g.Err)
	}
	role := Role{Name: gatewayRole, Grants: []Grant{{Kind: g.Units, Access: Dial}}, Users: g.Users, Groups: g.Groups}
	role.Grants = append(role.Grants, g.Reads...)
	if err := role.addTo(p); err != nil {
		return fmt.Errorf("gateway.Define: %w", err)
	}
	return nil
}

// SetsOf returns the kind of sets that the parts declare for a kind of units, or nil.
func (p *Plan) SetsOf(units *kind.Kind) *kind.Kind {
	if at := slices.IndexFunc(p.Units, func(u Units) bool { return u.Kind.Is(units) }); at >= 0 {
		return p.Units[at].Sets
	}
	return nil
}
