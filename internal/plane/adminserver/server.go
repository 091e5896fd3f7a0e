package adminserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const maxCertificateBody = 1 << 20

// Config is a Server's view of the control plane. All fields are required, unless they say otherwise.
type Config struct {
	Authorize func(context.Context, authz.Attributes) (authz.Decision, error)
	Logger    *zap.Logger

	// Ready waits until the control plane has started. With https, it fails if that has no HTTPS API, and so no certificates.
	Ready func(ctx context.Context, https bool) error

	Status       Status
	Problems     Problems
	Units        Units
	Gateways     Gateways
	Joining      Joining
	Certificates Certificates
	Members      Members
	Storage      Storage
}

// Server serves the routes. It is safe for concurrent use.
type Server struct {
	cfg   Config
	guard *guard
}

// New creates a Server, and registers the paths that only the leader can serve with link.
func New(link *membership.Link, cfg Config) *Server {
	g := &guard{authorize: cfg.Authorize, log: cfg.Logger}
	cfg.Status.guard, cfg.Problems.guard, cfg.Units.guard, cfg.Gateways.guard = g, g, g, g
	cfg.Joining.guard, cfg.Certificates.guard, cfg.Members.guard, cfg.Storage.guard = g, g, g, g

	s := &Server{cfg: cfg, guard: g}
	s.cfg.Units.connect(link, &s.cfg.Problems)
	return s
}

// endpoint is one of the routes of package adminapi.
type endpoint struct {
	methods string // as in "GET or POST"

	// serve returns the body of the response, or nil if it has written the response itself.
	serve func(w http.ResponseWriter, r *http.Request, user authn.User) (any, error)

	authorizes bool // serve authorizes the request itself, so the route is not only for cluster administrators
	inProcess  bool // the route needs no credentials, so HandlerFor also serves it in a control plane that does not listen
}

// route returns the route at a path, or the zero value if there is none.
func (s *Server) route(path string) endpoint {
	switch path {
	case adminapi.StatusPath:
		return endpoint{methods: "GET", serve: s.cfg.Status.serveStatus, authorizes: true}
	case adminapi.ProblemsPath:
		return endpoint{methods: "GET", serve: s.cfg.Problems.serveProblems, authorizes: true, inProcess: true}
	case adminapi.ExplainPath:
		return endpoint{methods: "GET", serve: s.cfg.Units.serveExplanation, authorizes: true, inProcess: true}
	case adminapi.CapacityPath:
		return endpoint{methods: "GET", serve: s.cfg.Units.serveCapacity, authorizes: true, inProcess: true}
	case adminapi.ChartsPath:
		return endpoint{methods: "GET", serve: s.cfg.Units.serveCharts, authorizes: true, inProcess: true}
	case adminapi.DirectoriesPath:
		return endpoint{methods: "GET", serve: s.cfg.Units.serveDirectories, authorizes: true, inProcess: true}
	case adminapi.GatewaysPath:
		return endpoint{methods: "GET", serve: s.cfg.Gateways.serveGatewayList, authorizes: true, inProcess: true}
	case gatewayapi.ReportPath:
		return endpoint{methods: "GET or POST", serve: s.cfg.Gateways.serveGateway, authorizes: true, inProcess: true}
	case adminapi.JoinTokensPath:
		return endpoint{methods: "POST", serve: s.cfg.Joining.serveJoinToken, authorizes: true}
	case adminapi.CAPath:
		return endpoint{methods: "GET or POST", serve: s.cfg.Certificates.serveCA}
	case adminapi.RevokePath:
		return endpoint{methods: "POST", serve: s.cfg.Certificates.serveRevoke}
	case adminapi.KubeconfigPath:
		return endpoint{methods: "POST", serve: s.cfg.Certificates.serveKubeconfig}
	case adminapi.LeaderPath:
		return endpoint{methods: "POST", serve: s.cfg.Members.serveLeader}
	case adminapi.BackupPath:
		return endpoint{methods: "POST", serve: s.cfg.Storage.serveBackup}
	case adminapi.BackupsPath:
		return endpoint{methods: "GET, POST or DELETE", serve: s.cfg.Storage.serveStoredBackups}
	case adminapi.KeyRotationPath:
		return endpoint{methods: "GET or POST", serve: s.cfg.Storage.serveKeyRotation}
	case adminapi.EnrollmentsPath:
		return endpoint{methods: "GET", serve: s.cfg.Joining.serveEnrollments}
	}
	if strings.HasPrefix(path, adminapi.EnrollmentsPath+"/") {
		return endpoint{methods: "POST", serve: s.cfg.Joining.serveEnrollments}
	}
	if strings.HasPrefix(path+"/", adminapi.MemberTokensPath+"/") {
		return endpoint{methods: "GET, POST or DELETE", serve: s.cfg.Members.serveMemberTokens}
	}
	return endpoint{}
}

// Serves reports whether a path is that of a route.
func (s *Server) Serves(path string) bool { return s.route(path).serve != nil }

// Serve authorizes and serves an authenticated request for a path that it Serves.
func (s *Server) Serve(w http.ResponseWriter, r *http.Request, user authn.User) error {
	if user.Name == authn.UserAnonymous {
		return apierrors.NewUnauthorized("Unauthorized")
	}
	route := s.route(r.URL.Path)
	if err := s.cfg.Ready(r.Context(), !route.inProcess); err != nil {
		return apierrors.NewServiceUnavailable(err.Error())
	}

	var err error
	if !route.authorizes {
		err = s.guard.requireAdministrator(r, user)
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
		return adminapi.Refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	case errors.As(err, &status):
		return status
	}
	return apierrors.NewServiceUnavailable(err.Error())
}

func success() metav1.Status {
	return metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusSuccess}
}

func wrongMethod(r *http.Request, want string) error {
	return adminapi.Refusal(http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed, r.Method+" "+r.URL.Path+": want "+want)
}

func decodeStrictly(w http.ResponseWriter, r *http.Request, into any) error {
	body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCertificateBody))
	body.DisallowUnknownFields()
	if err := body.Decode(into); err != nil {
		return fmt.Errorf("%w: the body: %w", clusterpki.ErrInvalid, err)
	}
	return nil
}
