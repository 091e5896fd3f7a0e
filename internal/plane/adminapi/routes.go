package adminapi

import (
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// The routes, with what they take and return.
const (
	StatusPath       = "/keelson/v1/status"        // GET: Status
	ExplainPath      = "/keelson/v1/explain"       // GET with the parameters resource, namespace and name: Explanation
	ProblemsPath     = wellknown.ProblemsPath      // GET, for one resource or object with the parameters of ExplainPath: ProblemList
	CapacityPath     = "/keelson/v1/capacity"      // GET with the parameters resource, any number of name, and perhaps total: Capacity
	ChartsPath       = "/keelson/v1/charts"        // GET, for one namespace with the parameter namespace: Charts
	DirectoriesPath  = "/keelson/v1/directories"   // GET with the parameter resource of agents, and perhaps name: List of Directory
	GatewaysPath     = "/keelson/v1/gateways"      // GET: List of Gateway, which is empty without the permission for StatusPath
	CAPath           = "/keelson/v1/ca"            // GET, or POST a CARotation: CAStatus
	RevokePath       = "/keelson/v1/revoke"        // POST a Revocation
	KubeconfigPath   = "/keelson/v1/kubeconfig"    // POST a KubeconfigRequest: Credentials
	MemberTokensPath = "/keelson/v1/member-tokens" // GET: List of Token; POST a TokenRequest: Token; DELETE, also with /ID
	JoinTokensPath   = "/keelson/v1/join-tokens"   // POST a JoinTokenRequest: Token
	EnrollmentsPath  = "/keelson/v1/enrollments"   // GET: List of agent.HeldEnrollment; POST an agent.Decision, with /ID
	LeaderPath       = "/keelson/v1/leader"        // POST a Leader: Leader
	BackupPath       = "/keelson/v1/backup"        // POST a BackupRequest: the backup
	BackupsPath      = "/keelson/v1/backups"       // GET: BackupList; POST: controlplane.StoredBackup; DELETE with the parameter name
	KeyRotationPath  = "/keelson/v1/key-rotation"  // GET or POST: KeyRotation
)

// List is the response with several items.
type List[T any] struct {
	Items []T `json:"items"`
}

// Status is the state of a cluster, as one member sees it.
type Status struct {
	Member       string        `json:"member"` // the one that responds
	Members      []Member      `json:"members"`
	Storage      *Storage      `json:"storage,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
	CARotation   string        `json:"caRotation,omitempty"` // the last step of one that is in progress
	Backups      *Backups      `json:"backups,omitempty"`    // nil without scheduled backups
	Problems     []string      `json:"problems"`             // what Health reports

	// Gateways are those that have joined, and those that were seen with a kubeconfig. Earlier releases omit them.
	Gateways []Gateway `json:"gateways,omitempty"`

	// Founders are the members that would found a second cluster if they lost their data directory.
	Founders []string `json:"founders,omitempty"`

	// UnreportedAgents, each as KIND/NAME, hold back the units with lasting data after a restore.
	UnreportedAgents []string `json:"unreportedAgents,omitempty"`

	// HeldRuns continue although a restored backup lacks them, and HeldStarts are the units that a restore keeps from starting. Each has
	// its reason.
	HeldRuns   []string `json:"heldRuns,omitempty"`
	HeldStarts []string `json:"heldStarts,omitempty"`
}

// Member has the fields of controlplane.Member.
type Member struct {
	Name       string `json:"name"`
	Address    string `json:"address"`
	Release    string `json:"release,omitempty"`
	Voter      bool   `json:"voter"`
	Leader     bool   `json:"leader"`
	Healthy    bool   `json:"healthy"`
	Problem    string `json:"problem,omitempty"`
	Lag        int64  `json:"lag"`
	SafeToStop bool   `json:"safeToStop"`
}

// Gateway is a gateway in a process of its own.
type Gateway struct {
	Name  string    `json:"name"` // with a kubeconfig, the same as User
	User  string    `json:"user"`
	State string    `json:"state,omitempty"` // Running, Stopped or Lost; empty with a kubeconfig
	Since time.Time `json:"since,omitzero"`

	// These describe its newest certificate, unless that is revoked or expired long ago.
	Expires  time.Time `json:"expires,omitzero"`
	Due      bool      `json:"due,omitempty"`      // it should have been replaced by now
	Rejected bool      `json:"rejected,omitempty"` // the gateway has used it after it expired
}

// Storage is the memory that the cluster's data takes.
type Storage struct {
	UsedBytes  int64 `json:"usedBytes"`
	QuotaBytes int64 `json:"quotaBytes"` // 0 means no quota

	LimitedBy []string `json:"limitedBy,omitempty"` // the members that set the quota, if others would allow more
}

// Certificate is one of the control plane's own.
type Certificate struct {
	Name    string    `json:"name"`
	Expires time.Time `json:"expires"`
	Due     bool      `json:"due,omitempty"` // it expires soon, and will not be renewed automatically
}

// Backups describes the scheduled backups.
type Backups struct {
	Every metav1.Duration `json:"every"`
	Last  time.Time       `json:"last,omitzero"`   // of this cluster's newest
	Error string          `json:"error,omitempty"` // why the storage cannot be listed

	// Earlier releases omit these.
	Cluster string `json:"cluster,omitempty"` // the ID in the names of this cluster's backups
	Newest  string `json:"newest,omitempty"`  // the name of the one that was taken at Last
}

// Explanation is what the controllers and the scheduler report about an object, as far as the caller may see it.
type Explanation struct {
	Controllers []string   `json:"controllers"`
	Placement   *Placement `json:"placement,omitempty"`   // nil unless the object waits for the scheduler
	LastFailure string     `json:"lastFailure,omitempty"` // of a unit
	Problems    []Problem  `json:"problems,omitempty"`    // the current ones, the inherited ones, and those that have ended
	Incomplete  string     `json:"incomplete,omitempty"`  // why Problems may lack some

	// Requests has what gateways have reported about a set: a line about the last minute, and one about its rollout.
	Requests []string `json:"requests,omitempty"`

	// Attempts has the parts of each line of Controllers. Earlier releases omit it.
	Attempts []Attempt `json:"attempts,omitempty"`

	// Elsewhere is set instead if another member runs the controllers and cannot be asked. It has the URLs of the others.
	Elsewhere []string `json:"elsewhere,omitempty"`
}

// Attempt has fields of controller.Attempt.
type Attempt struct {
	Controller string    `json:"controller"`
	Kind       string    `json:"kind"`
	Namespace  string    `json:"namespace,omitempty"`
	Name       string    `json:"name"`
	Began      time.Time `json:"began,omitzero"`
	Message    string    `json:"message,omitempty"`
	Error      string    `json:"error,omitempty"`
	Failures   int       `json:"failures,omitempty"`
	Pending    bool      `json:"pending,omitempty"` // a reconcile is queued or running
}

// Placement is the scheduler's view of a unit.
type Placement struct {
	Message     string   `json:"message"`
	Position    int      `json:"position,omitempty"` // in the queue, from 1
	ReservedFor []string `json:"reservedFor,omitempty"`
	Targets     []Target `json:"targets,omitempty"`

	// Earlier releases omit these. The parameter targets limits Targets to that many of the nearest misses.
	TargetResource string `json:"targetResource,omitempty"`
	OmittedTargets int    `json:"omittedTargets,omitempty"`
}

// Target is the verdict on one agent or node.
type Target struct {
	Name    string   `json:"name"`
	Fits    bool     `json:"fits"`
	Reasons []string `json:"reasons,omitempty"`

	// Earlier releases omit these.
	Plugins   []string   `json:"plugins,omitempty"` // one for each reason
	Shortages []Shortage `json:"shortages,omitempty"`
	Victims   []string   `json:"victims,omitempty"` // the units that would have to be preempted
}

// Revocation names the user whose certificates are revoked.
type Revocation struct {
	User  string `json:"user"`
	Force bool   `json:"force,omitempty"` // even if the cluster has no record of the user
}

// KubeconfigRequest asks for a client certificate.
type KubeconfigRequest struct {
	User   string          `json:"user"`
	Groups []string        `json:"groups,omitempty"`
	TTL    metav1.Duration `json:"ttl"` // 0 means Config.CertificateLifetime
}

// Credentials are the parts of a kubeconfig, in PEM.
type Credentials struct {
	CA          string `json:"ca"`
	Certificate string `json:"certificate"`
	Key         string `json:"key"`

	// Servers has the members' URLs, if the user is a gateway.
	Servers []string `json:"servers,omitempty"`
}

// TokenRequest asks for a member token.
type TokenRequest struct {
	TTL metav1.Duration `json:"ttl"`
}

// JoinTokenRequest asks for a token for nodes, agents or gateways.
type JoinTokenRequest struct {
	TokenRequest
	Resource string `json:"resource"` // "nodes", gatewayapi.Resource, or that of a kind of agents, such as runners.example.com

	Limits agentapi.TokenLimits `json:"limits,omitzero"` // only for agents
}

// Token describes a token. Only a new one has the last three fields.
type Token struct {
	ID      string    `json:"id"`
	Expires time.Time `json:"expires,omitzero"`
	Token   string    `json:"token,omitempty"`
	CAHash  string    `json:"caHash,omitempty"`
	Servers []string  `json:"servers,omitempty"`
}

// Leader names the store's leader.
type Leader struct {
	Name string `json:"name"` // in a request, empty means any other voter
}

// BackupRequest asks for a backup.
type BackupRequest struct {
	Passphrase string `json:"passphrase,omitempty"`
}

// KeyRotation is the state of the latest rotation of the encryption keys.
type KeyRotation struct {
	Members []MemberKey `json:"members"`
}

// MemberKey is one member's part in a KeyRotation.
type MemberKey struct {
	Name  string `json:"name"`
	Done  bool   `json:"done"`
	Key   string `json:"key,omitempty"`   // the name of the key that it has changed to
	Error string `json:"error,omitempty"` // why it has failed
}

// Refusal returns the error with which a route rejects a request.
func Refusal(code int32, reason metav1.StatusReason, message string) *apierrors.StatusError {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: code, Reason: reason, Message: message}}
}
