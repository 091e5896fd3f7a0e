package controlplane

import (
	"context"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

// Config describes a control plane. The zero value is an in-memory control plane without a socket, which serves namespaces, RBAC, events
// and leases. keelson.Config embeds it, and describes what differs in a cluster with pods.
type Config struct {
	// DataDir holds the state; it is created with mode 0700. Empty means in memory.
	DataDir string

	// Keys encrypt the store's files, which hold all objects, including Secrets. Nil means a key in the file DataDir/keys, without which
	// those files cannot be read. To rotate, see store.KeyFile.
	Keys store.Keyring

	// Backups takes backups at regular intervals. The zero value means none.
	Backups BackupSchedule

	// Join makes this one of several control planes: all start from one secret, or it joins a running cluster with a token from
	// ControlPlane.MemberToken. The zero value means that it is the first, or has joined by token before.
	Join JoinConfig

	// Member is the alternative to Join for control planes whose addresses and certificates you manage yourself. Nil means none.
	Member *MemberConfig

	// Store adjusts the store's settings after the control plane has filled them in, such as HoldVersion, QuotaBytes, MinFreeBytes and
	// RetainBytes. It must leave Dir, Keys and the membership alone, and Restore except in a single control plane without DataDir.
	// Run calls it once. Nil changes nothing.
	Store func(*store.Config)

	// StorageQuota limits the memory that the cluster's data takes, in bytes; beyond it, writes get 507. 0 means about a quarter of the
	// memory limit, or no limit if Store sets QuotaBytes. A negative value means no limit. The smallest value among the voters applies to
	// the whole cluster. See docs/limits.md.
	StorageQuota int64

	// EventTTL is how long an event is kept after its last change, from a second to a year. Events that are older than an hour expire early
	// if they take more than an eighth of the storage quota. Give all members the same value. 0 means an hour.
	EventTTL time.Duration

	// APIServer adjusts the API server's settings after the control plane has filled them in: to drop or reorder admission plugins,
	// replace the authorizers, add health checks, or change cache sizes such as HistoryBytes and FormBytes. Run calls it once. Nil changes
	// nothing.
	APIServer func(*apiserver.Config)

	// Listen is the host:port of the HTTPS API, such as 0.0.0.0:6443 for machines that join, or with port 0 for a free one. Empty means no
	// socket. Leave it empty in a testing/synctest bubble: with a socket, virtual time does not advance.
	Listen string

	// Listener accepts the connections of the HTTPS API instead of a socket at Listen, which must be empty. With one in memory, the API
	// runs in a testing/synctest bubble. The control plane closes it.
	Listener net.Listener

	// MaxRequests is how many HTTPS requests are served at once. Others wait in fair queues, or are told to retry: see package
	// apiserver/flow. 0 means 600.
	MaxRequests int

	// MaxConnections limits the connections of the HTTPS API. At the limit, a new one replaces an idle one. No user can have them all.
	// 0 means half of the process's limit on open files.
	MaxConnections int

	// Hosts are additional names and addresses for the serving certificate.
	Hosts []string

	// CertificateLifetime is how long the certificates of control planes, nodes, agents and kubeconfigs last; at least 10 s.
	// Generated CAs last ten times as long. All but kubeconfigs renew by themselves, but pods that read the CA only once must
	// restart within two lifetimes. Give all members the same value. 0 means a year.
	CertificateLifetime time.Duration

	// Tokens are bearer tokens that the HTTPS API accepts, with their users.
	Tokens map[string]authn.User

	// Authenticators identify additional users of the HTTPS API, such as by the tokens of an OpenID provider (package oidc) or of a
	// webhook.
	Authenticators []authn.Authenticator

	// Authorizers are asked before the built-in ones; the first that allows or denies decides. They are not asked about
	// system:masters. See authz.Func for a function, authz.NewWebhook for a service, and authz.AllowAll to turn authorization off.
	Authorizers []authz.Authorizer

	// Audit configures the audit log, which has JSON lines in the format of kube-apiserver's. Nil means none.
	Audit *audit.Config

	// Parts are the application's kinds, units, agents, controllers and roles. New adds them to Kinds, Agents, Controllers, Admission and
	// Manifest, after the existing elements. A kind in Kinds replaces a part's definition of it.
	Parts app.Parts

	// Kinds are the application's own, apart from those in Parts. New applies the struct tags of both: see crd.Tagged.
	Kinds []*kind.Kind

	// Manifest is the YAML of objects that the application always needs, such as its roles. Empty means none. Each member applies it
	// once at its start, before Ready, by a forced server-side apply: namespaces and CRDs first, quotas and webhooks last.
	// As with kubectl apply, a status and the metadata that the server sets are ignored, and the last document for an object counts.
	//
	// A field that you remove from the manifest is removed from its object, even if another client has set it too. Fields that the
	// manifest never declared stay. A binding whose roleRef changes is deleted and created again.
	//
	// An object that you remove stays. But a role or a binding loses the fields that the manifest declared, and so its permissions, once
	// every member has started without it. That also holds if Manifest is empty. To keep one, set its label keelson.dev/manifest to "false"
	// just before.
	//
	// New rejects malformed YAML, and unknown kinds and fields. An invalid value or a missing namespace fails the first Run of a single
	// control plane. Any other rejected object is logged, reported by Health and retried, and a restart waits for it three seconds at most.
	Manifest string

	// APIs adds built-in resources to namespaces, RBAC, events and leases, which are always served. An entry is a resource as kubectl
	// api-resources -o name prints it ("secrets", "endpointslices.discovery.k8s.io"), an API group ("discovery.k8s.io", or "core" for
	// v1), or "*". A leading "-" removes it from what earlier entries selected. New reports what the selection lacks for its controllers.
	//
	// This package offers configmaps, secrets, certificatesigningrequests.certificates.k8s.io, endpoints, endpointslices.discovery.k8s.io
	// and resourcequotas, and serves none of them by default. Agents implies the first three, or the first five if Member or DataDir is
	// set too.
	//
	// Stored objects of resources that are left out stay in DataDir, and reappear when those are selected again. Until then, their
	// namespaces cannot be deleted.
	APIs []string

	// BuiltinControllers selects the built-in controllers by name. Nil means "*", which is all whose own resources are served. A leading
	// "-" removes one: {"*", "-garbage"}. The error for an unknown name lists them all. This package has garbage, namespace,
	// clusterroleaggregation, bootstraptoken, certificate and resourcequota.
	BuiltinControllers []string

	// Admission are the application's admission plugins, which run after the built-in ones. They also see the control plane's own writes.
	// A plugin that reads objects should use ControlPlane.Client with the context that it was given.
	Admission []admission.Plugin

	// Controllers are the application's own: each function registers one or more with the manager.
	Controllers []func(*controller.Manager) error

	// Scheduler configures the scheduler, which runs if Scheduler.Workload is set. Its default plugins cover resources, taints,
	// affinity, ports, topology spread and preemption.
	Scheduler scheduler.Config

	// Stages are the application's scheduler plugins, which run after the default ones.
	Stages []scheduler.Plugin

	// Agents lists the kinds whose objects stand for agents on other machines; see package agent. It requires Listen or Listener.
	Agents []Agents

	// Logger receives the logs of all components. Nil discards them, except that the standard logger prints a lasting failure or a hang of
	// a controller once.
	Logger *zap.Logger

	// Metrics registers the metrics of the API server, store, controllers and scheduler while Run runs; see docs/metrics.md. It may be
	// nil: a control plane that listens serves them at /metrics in any case. Several control planes need a registerer each, or labels.
	Metrics prometheus.Registerer

	// TracerProvider gets OpenTelemetry spans for requests, admission, commits, reconciles and scheduling. Nil means none.
	// A sampled write leaves its span in the annotation keelson.dev/trace, so that reconciles and runs continue its trace.
	TracerProvider trace.TracerProvider

	// Self is set by New to refer to this control plane. It may be nil.
	Self *Self
}

// Agents describes the agents of one kind, and the units that they run. Package agent implements the agents, and describes their
// permissions and what happens when one is lost. Kind is required, and so is Runs, or else Units and Field. With app.Agents and
// app.Units in Config.Parts, those fill in Kind, Offer and Runs.
type Agents struct {
	// Kind is the cluster-scoped kind of the agents' own objects. It and the kinds of units must be in Config.Kinds, with Go types
	// and in their storage versions.
	Kind *kind.Kind

	// Units is the alternative to Runs for an application that places and runs its units itself. If Kind is the target of
	// Config.Scheduler, the plugin AgentReady keeps them off agents that are not ready.
	Units *kind.Kind

	// Field is the JSON path of the string in one of Units that names its agent, such as spec.machine. It becomes a field selector.
	// The control plane clears it when that agent is lost or its object does not exist, unless the unit has ended: its status.phase is
	// Succeeded or Failed. If the pod that Scheduler.Workload derives from the unit has a phase, that counts instead.
	Field string

	// Subresources are added to the kinds of units. GET and POST requests are authorized and then forwarded to the
	// agent.Config.Handler of the unit's agent, over mutual TLS.
	//
	// This is not an HTTP proxy. The query and a body of up to 3 MiB are forwarded. Other methods get 405, and a longer path gets 404.
	// Headers are dropped in both directions, and the response is text/plain. Every success becomes 200, a redirect or 401 becomes 502, and
	// other errors keep their code.
	Subresources []string

	// Timeout is how long an agent may be silent before it is lost, in whole seconds. 0 means 40 s. With a longer timeout, idle agents
	// cause less traffic, and notice a silent member later. See also agent.Config.PingInterval.
	Timeout time.Duration

	// Dial opens connections to agents' addresses, in preference to their tunnels. Nil means the tunnel, or TCP if there is none.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Runs are the kinds that the agents run, each an agent.Units. They share the agents' resources and one queue, in a scheduler
	// of their own. They get the subresources log, exec and keelson-dial, and kinds without columns get some.
	Runs []agent.AnyUnits

	// Offer returns the resources that an agent provides to units; create it with agent.Offers. Nil means no resources.
	Offer func(kind.Instance) agent.Offer

	// Stages are additional plugins for that scheduler, such as plugins.Quota and plugins.FairShare.
	Stages []scheduler.Plugin

	// ReserveAfter is that scheduler's scheduler.Config.ReserveAfter. 0 means that no unit reserves capacity.
	ReserveAfter time.Duration

	// Enroll admits, holds or denies each machine that has a usable token or an agent's expired certificate. Nil admits exactly those
	// with a token. It may be called repeatedly for one machine, and about once a minute while the machine is held. An error holds the
	// machine. No certificate is signed during a call, so it must return when ctx expires, after 5 s.
	Enroll func(ctx context.Context, e agent.Enrollment) (agent.Decision, error)

	// ServeWithoutQuorum is how long a member that has lost its quorum keeps connecting gateways with running units. It authorizes them
	// from its last known state, and uses only agents that cannot reach a quorum either. 0 means no limit, and a negative value turns that
	// off. It also limits the cached reads of gateways, Self.Authenticate and Self.AuthenticateUnit. The cached reads and open streams of
	// other remote users end after Timeout, or after this time if it is shorter.
	ServeWithoutQuorum time.Duration

	// UnavailableSetsWarn makes the problem SetUnavailable a warning for the sets of Runs, unless a machine is its cause. Set it if tenants
	// own the sets, so that their crashes do not make the command status exit with 1. By default, it is a failure. See docs/problems.md.
	UnavailableSetsWarn bool
}
