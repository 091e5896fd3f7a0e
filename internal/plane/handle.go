package plane

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Handle is the underlying type of controlplane.ControlPlane. So package keelson can create one too, without an exported constructor.
type Handle struct {
	core any // a *Core; naming that type would make every importer of controlplane compile the generic types in it
}

// Variant is what differs between the control planes of packages controlplane and keelson, once they exist.
type Variant struct {
	// Run performs the steps of a start, and waits until ctx is canceled.
	Run func(ctx context.Context) error

	// Rewrite migrates the objects of a kind. Nil means apiserver.Server.Migrate.
	Rewrite func(ctx context.Context, k *kind.Kind, report ...func(apiserver.Migration)) (apiserver.Migration, error)

	// FixedKeys is why RotateAccountKey would have no effect, or nil.
	FixedKeys error
}

// NewHandle is the last step of creating a control plane. It must follow all checks, because Config.Self then refers to c.
func NewHandle(c *Core, v Variant) *Handle {
	c.variant = v
	c.cfg.Self.attach(c)
	return &Handle{core: c}
}

// CoreOf returns the implementation. It is neither a method nor inlined, for the reason given at Handle.
//
//go:noinline
func CoreOf(h *Handle) *Core { return h.core.(*Core) }

// Run runs the control plane as the package that created it does.
func (c *Core) Run(ctx context.Context) error { return c.variant.Run(ctx) }
