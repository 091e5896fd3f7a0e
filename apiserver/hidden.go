package apiserver

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/unitcall"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/store"
)

// privateConfig connects the server to the internal protocols of Keelson's own agents, gateways and members. Any function may be nil.
type privateConfig = private.Fields[struct {
	// VerifyUnit serves kind.Handler.Audience. Nil means that there are no units.
	// Hidden: only the built-in agents get such tokens. An application verifies its own in Config.Authenticator.
	VerifyUnit unitcall.Verifier

	// IndexedLabel is indexed in each kind that has a kind.Strategy.IndexedField, with the same effect. Empty means none.
	// Hidden: it speeds up the gateway's lists. An application selects by an IndexedField.
	IndexedLabel string

	// PublishesKinds means that the store's ClientURLs have a storageversion.URL, as those of the other members should.
	// Hidden: that URL is an internal format of the built-in members.
	PublishesKinds bool

	// StaleLimits bound what is served without a quorum.
	// Hidden: they follow from the timeouts of agents and the needs of gateways. Any other server has the default limit.
	StaleLimits staleLimits

	// CachedDials gives the handlers of dials a cached object, even without a quorum.
	// Hidden: this is safe only because the built-in handler enforces Agents.ServeWithoutQuorum itself.
	CachedDials bool

	// Relayed reports whether a request in this process is made for a client on the network, and so is audited.
	// Hidden: it recognizes the gateway's claims. An application relays a request through Server.HandlerFor, which is audited.
	Relayed func(ctx context.Context) bool

	// StretchBookmarks returns the interval of the bookmarks in a user's long watches.
	// Hidden: it is tied to the pace of the agents' heartbeats. Any client can decline bookmarks.
	StretchBookmarks func(user authn.User, usual time.Duration) time.Duration

	// Intercept serves the Calls in this process that no kind has a handler for, and authorizes them itself. Their responses have no body.
	// Hidden: it bypasses the authorizer and admission, for the gateway's reports. An application declares a kind.Handler.
	Intercept func(ctx context.Context, user authn.User, req *client.Request) (handled bool, _ error)

	// Unadmitted are the subresources whose handlers admission does not see.
	// Hidden: it protects the agents' protocol from plugins that the control plane does not know. An application that assembles the chain
	// can exempt its subresources in admission.Plugin.Call.
	Unadmitted []string

	// OnDelete is called concurrently once a request has deleted an object, or begun its deletion. old is of the version k.
	// Hidden: it only serves a log and the fake client. Config.Audit records who deleted an object, and a watch reports the deletion.
	OnDelete func(ctx context.Context, user authn.User, k *kind.Kind, old kind.Instance)

	// WithDeletion returns the writes of other keys that belong into the transaction of a delete request, even if finalizers keep the
	// object. old is nil if the object cannot be read.
	// Hidden: its raw writes bypass validation and the quota. An application ties work to a deletion with a finalizer.
	WithDeletion func(ctx context.Context, k *kind.Kind, name string, old kind.Instance) ([]store.Op, error)
}]

type privateServer = private.Fields[struct {
	// QuotaSource names the source of the storage quota, such as "the member b", for the message of a 507. Nil or empty omits it.
	// Hidden: it only words the quota that the built-in members agree on. A caller of SetStorageQuota is its source.
	QuotaSource atomic.Pointer[string]

	// RoutesExpired returns a 503 status while the application's own servers must not authenticate users by this member's state.
	// Hidden: it applies StaleLimits. Server.Quorum reports the outage itself.
	RoutesExpired func() error

	// CheckVersions returns an error if an object is stored in a version that this binary lacks. It reads only the caches.
	// Hidden: it belongs to the protocol of PublishesKinds. A read of such an object fails in any server.
	CheckVersions func() error

	// CatchUp waits until the caches have everything that the cluster has stored.
	// Hidden: only CheckVersions needs it. A read without a resourceVersion waits in the same way.
	CatchUp func(context.Context) (revision int64, _ error)

	// StartPassive is called in place of Run.
	// Hidden: it relaxes the API's rules for package controller/fake, which is the public way to such a server.
	StartPassive func(exceptions) (passive, error)
}]
