package plane

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/certs/logintoken"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const maxCertificateBody = 1 << 20

// adminRoute is one of the routes of package adminapi.
type adminRoute struct {
	methods string // as in "GET or POST"

	// serve returns the body of the response, or nil if it has written the response itself.
	serve func(w http.ResponseWriter, r *http.Request, user authn.User) (any, error)

	authorizes bool // serve authorizes the request itself, so the route is not only for cluster administrators
	inProcess  bool // the route needs no credentials, so HandlerFor also serves it in a control plane that does not listen
}

// adminRoute returns the route at a path, or the zero value if there is none.
func (c *Core) adminRoute(path string) adminRoute {
	switch path {
	case adminapi.StatusPath:
		return adminRoute{methods: "GET", serve: c.serveStatus, authorizes: true}
	case adminapi.ProblemsPath:
		return adminRoute{methods: "GET", serve: c.serveProblems, authorizes: true, inProcess: true}
	case adminapi.ExplainPath:
		return adminRoute{methods: "GET", serve: c.serveExplanation, authorizes: true, inProcess: true}
	case adminapi.CapacityPath:
		return adminRoute{methods: "GET", serve: c.serveCapacity, authorizes: true, inProcess: true}
	case adminapi.ChartsPath:
		return adminRoute{methods: "GET", serve: c.serveCharts, authorizes: true, inProcess: true}
	case adminapi.DirectoriesPath:
		return adminRoute{methods: "GET", serve: c.serveDirectories, authorizes: true, inProcess: true}
	case adminapi.GatewaysPath:
		return adminRoute{methods: "GET", serve: c.serveGatewayList, authorizes: true, inProcess: true}
	case gatewayapi.ReportPath:
		return adminRoute{methods: "GET or POST", serve: c.serveGateway, authorizes: true, inProcess: true}
	case adminapi.JoinTokensPath:
		return adminRoute{methods: "POST", serve: c.serveJoinToken, authorizes: true}
	case adminapi.CAPath:
		return adminRoute{methods: "GET or POST", serve: c.serveCA}
	case adminapi.RevokePath:
		return adminRoute{methods: "POST", serve: c.serveRevoke}
	case adminapi.KubeconfigPath:
		return adminRoute{methods: "POST", serve: c.serveKubeconfig}
	case adminapi.LeaderPath:
		return adminRoute{methods: "POST", serve: c.serveLeader}
	case adminapi.BackupPath:
		return adminRoute{methods: "POST", serve: c.serveBackup}
	case adminapi.BackupsPath:
		return adminRoute{methods: "GET, POST or DELETE", serve: c.serveStoredBackups}
	case adminapi.KeyRotationPath:
		return adminRoute{methods: "GET or POST", serve: c.serveKeyRotation}
	case adminapi.EnrollmentsPath:
		return adminRoute{methods: "GET", serve: c.serveEnrollments}
	}
	if below(path, adminapi.EnrollmentsPath) {
		return adminRoute{methods: "POST", serve: c.serveEnrollments}
	}
	if below(path, adminapi.MemberTokensPath) {
		return adminRoute{methods: "GET, POST or DELETE", serve: c.serveMemberTokens}
	}
	return adminRoute{}
}

// withCertificates adds the trusted CAs, revocation and the routes of package adminapi to the API.
func (c *Core) withCertificates(api http.Handler) http.Handler {
	cr := c.Credentials
	api = cr.EndRevoked(api)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == adminapi.RevokePath || path == adminapi.CAPath: // users who revoke themselves or retire their own CA need the response
			routed := wire.WithRoute(r, c.serveAdmin)
			routed.Body = cr.GuardBody(r)
			c.Server.ServeHTTP(w, routed)
		case c.adminRoute(path).serve != nil:
			cr.EndRevoked(c.Server).ServeHTTP(w, wire.WithRoute(r, c.serveAdmin))
		case !cr.ServeTrust(w, r):
			api.ServeHTTP(w, r)
		}
	})
}

// authenticator identifies users by certificate, also through the dashboard, by Config.Tokens and by Config.Authenticators.
func (c *Core) authenticator() authn.Authenticator {
	certificates := c.agents.Enrollment.Readmitting(c.Credentials.Authenticator())
	builtin := []authn.Authenticator{certificates, logintoken.Authenticator(c.Credentials.Authenticator()), authn.Tokens(c.cfg.Tokens)}
	return authn.Union(append(builtin, c.cfg.Authenticators...)...)
}

// serveAdmin authorizes and serves a request for one of the administrator's routes.
func (c *Core) serveAdmin(w http.ResponseWriter, r *http.Request, user authn.User) error {
	ctx := r.Context()
	if user.Name == authn.UserAnonymous {
		return apierrors.NewUnauthorized("Unauthorized")
	}
	route := c.adminRoute(r.URL.Path)
	if _, err := c.credentials(ctx); err != nil && (!route.inProcess || !errors.Is(err, errNoAddress)) {
		return apierrors.NewServiceUnavailable(err.Error())
	}
	var err error
	if !route.authorizes {
		err = c.requireAdministrator(r, user)
	}
	var response any
	switch {
	case err != nil:
	case r.URL.Query().Has("dryRun") || (r.Header.Get("Impersonate-User") != "" && !route.authorizes):
		return apierrors.NewBadRequest(r.URL.Path + " supports neither impersonation nor dry runs")
	case !slices.Contains(strings.Fields(strings.ReplaceAll(route.methods, ",", "")), r.Method):
		return wrongMethod(r, route.methods)
	default:
		response, err = route.serve(w, r, user)
	}
	var status *apierrors.StatusError
	switch {
	case err == nil && response == nil:
		return nil
	case err == nil:
		clusterpki.WriteJSON(w, response)
		return nil
	case errors.Is(err, clusterpki.ErrInvalid):
		return apierrors.NewBadRequest(err.Error())
	case errors.Is(err, clusterpki.ErrNotNow):
		return refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	case errors.As(err, &status):
		return status
	}
	return apierrors.NewServiceUnavailable(err.Error())
}

// requireAdministrator denies all but cluster administrators. A user who supplies a CA, holds a member token or reads a backup can become
// any user, so permission for the route's path is not enough.
func (c *Core) requireAdministrator(r *http.Request, user authn.User) error {
	return c.require(r, authz.Attributes{User: user, Verb: "*", Group: "*", Version: "*", Resource: "*"}, "the role cluster-admin")
}

// require authorizes a request, and audits the decision. permission is a description of the attributes a.
func (c *Core) require(r *http.Request, a authz.Attributes, permission string) error {
	d, err := c.Server.Authorize(r.Context(), a)
	audit.Decided(r.Context(), d, err)
	if err != nil || d.Allowed {
		return err
	}
	message := fmt.Sprintf("user %q may not use %s: that takes %s", a.User.Name, r.URL.Path, permission)
	return refusal(http.StatusForbidden, metav1.StatusReasonForbidden, message)
}

func (c *Core) serveCA(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	if r.Method == http.MethodPost {
		var step CARotation
		if err := decodeStrictly(w, r, &step); err != nil {
			return nil, err
		}
		if err := c.RotateCA(r.Context(), step); err != nil {
			return nil, err
		}
		c.record(r, user, "took a step in rotating the CA", "step", step.Step)
	}
	return c.CAStatus(r.Context())
}

func (c *Core) serveRevoke(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var revoke adminapi.Revocation
	if err := decodeStrictly(w, r, &revoke); err != nil {
		return nil, err
	}
	if err := c.Revoke(r.Context(), revoke.User, revoke.Force); err != nil {
		return nil, err
	}
	c.record(r, user, "revoked a user's certificates", "user", revoke.User)
	return success(), nil
}

func (c *Core) serveKubeconfig(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.KubeconfigRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	valid := cmp.Or(request.TTL.Duration, c.cfg.CertificateLifetime)
	switch {
	case valid < time.Second:
		return nil, fmt.Errorf("%w: ttl is %s: want how long the kubeconfig works, such as 24h", clusterpki.ErrInvalid, valid)
	case request.User == "" || request.User == trust.APIServerUser:
		return nil, fmt.Errorf("%w: user is %q: want a name other than %q", clusterpki.ErrInvalid, request.User, trust.APIServerUser)
	}
	k, err := c.KubeconfigValidFor(r.Context(), authn.User{Name: request.User, Groups: request.Groups}, valid)
	if err != nil {
		return nil, err
	}
	c.record(r, user, "created a kubeconfig", "user", request.User)
	audit.Annotate(r.Context(), "keelson.dev/groups", strings.Join(request.Groups, ","))
	issued := adminapi.Credentials{CA: string(k.CAData), Certificate: string(k.CertData), Key: string(k.KeyData)}
	if slices.Contains(request.Groups, agentapi.GatewayGroup) && c.Store.HasLeader() {
		issued.Servers, err = c.Servers(r.Context())
	}
	return issued, err
}

func (c *Core) serveLeader(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.Leader
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	members, err := c.Members(r.Context())
	if err != nil {
		return nil, err
	}
	next, err := chooseLeader(members, request.Name)
	if err == nil && !next.Leader {
		err = c.Store.TransferLeadership(r.Context(), next.Name)
	}
	if err != nil {
		return nil, err
	}
	c.record(r, user, "moved the leader", "member", next.Name)
	return adminapi.Leader{Name: next.Name}, nil
}

// chooseLeader returns the named member if it can lead or, if name is empty, any follower that can.
func chooseLeader(members []membership.Member, name string) (membership.Member, error) {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
		able := m.Voter && m.Healthy
		wanted := m.Name == name || (name == "" && !m.Leader)
		switch {
		case able && wanted:
			return m, nil
		case m.Name == name:
			return m, fmt.Errorf("%w: %s cannot lead: %s", clusterpki.ErrNotNow, name, cmp.Or(m.Problem, "it is a learner"))
		}
	}
	if name == "" {
		return membership.Member{}, fmt.Errorf("%w: there is no other healthy voter", clusterpki.ErrNotNow)
	}
	message := fmt.Sprintf("there is no member %q: want one of %s", name, strings.Join(names, ", "))
	return membership.Member{}, refusal(http.StatusNotFound, metav1.StatusReasonNotFound, message)
}

// record logs what an administrator has done, and adds it to the audit event. Bodies are not audited, since they hold keys and tokens.
func (c *Core) record(r *http.Request, user authn.User, message, key, value string) {
	c.log.Info(message, zap.String(key, value), zap.String("by", user.Name), logctx.Field(r.Context()))
	audit.Annotate(r.Context(), "keelson.dev/"+key, value)
}

func success() metav1.Status {
	return metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusSuccess}
}

func wrongMethod(r *http.Request, want string) error {
	return refusal(http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, r.Method+" "+r.URL.Path+": want "+want)
}

func decodeStrictly(w http.ResponseWriter, r *http.Request, into any) error {
	body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCertificateBody))
	body.DisallowUnknownFields()
	if err := body.Decode(into); err != nil {
		return fmt.Errorf("%w: the body: %w", clusterpki.ErrInvalid, err)
	}
	return nil
}

func refusal(code int32, reason metav1.StatusReason, message string) *apierrors.StatusError {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: code, Reason: reason, Message: message}}
}
