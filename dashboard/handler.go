package dashboard

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"hash/crc32"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

//go:embed assets templates
var embedded embed.FS

const (
	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

	// pageTimeout limits all the API requests of one page.
	pageTimeout = 30 * time.Second
)

type handler struct {
	cfg       Config
	api       http.Handler
	templates *template.Template
	origins   *http.CrossOriginProtection
	sessions  *sessions
	tables    *tableCache
}

// New returns the dashboard of an API server. api serves the Kubernetes API and authenticates bearer tokens: a *keelson.Cluster
// or *controlplane.ControlPlane with Listen or Listener set, or a reverse proxy that adds no credentials.
//
// Mount the handler at any path, with or without http.StripPrefix: its pages differ only in their query strings.
func New(api http.Handler) http.Handler { return newHandler(api, Config{}) }

func newHandler(api http.Handler, cfg Config) *handler {
	return &handler{
		cfg:       cfg,
		api:       api,
		templates: template.Must(template.New("").Funcs(templateFuncs()).ParseFS(embedded, "templates/*.html")),
		origins:   http.NewCrossOriginProtection(),
		sessions:  &sessions{byID: map[digest]session{}},
		tables:    &tableCache{entries: map[tableKey]*table{}},
	}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", contentSecurityPolicy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "same-origin")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cache-Control", "no-store")

	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	p := newPage(r.URL.Query(), &h.cfg)
	switch {
	case r.Method == http.MethodPost && h.cfg.User == nil:
		h.serveSessionForm(ctx, w, r, p)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		header.Set("Allow", "GET, HEAD, POST")
		http.Error(w, "the dashboard is read-only", http.StatusMethodNotAllowed)
	case r.URL.Query().Has("asset"):
		serveAsset(w, r, r.URL.Query().Get("asset"))
	case h.cfg.User != nil:
		h.serveUser(ctx, w, r, p)
	default:
		h.serveToken(ctx, w, r, p)
	}
}

// serveUser serves a page to a viewer whom the application has logged in.
func (h *handler) serveUser(ctx context.Context, w http.ResponseWriter, r *http.Request, p *page) {
	user, ok := h.cfg.User(r)
	if !ok || user.Name == "" {
		http.Error(w, "Log in to the application first.", http.StatusUnauthorized)
		return
	}
	h.renderPage(w, p, h.viewerAs(r, user).fill(ctx, p))
}

// serveToken serves a page to a viewer with a bearer token or a session, or else the login form.
func (h *handler) serveToken(ctx context.Context, w http.ResponseWriter, r *http.Request, p *page) {
	token, notice := h.sessions.token(r)
	if token == "" {
		h.renderLogin(w, p, http.StatusUnauthorized, notice)
		return
	}
	v := h.viewer(r, token)
	err := v.fill(ctx, p)
	if apierrors.IsUnauthorized(err) {
		h.sessions.end(w, r)
		h.renderLogin(w, p, http.StatusUnauthorized, "Your token has expired or was revoked. Log in again.")
		return
	}
	p.CanLogOut = true
	h.renderPage(w, p, err)
}

// renderPage renders the data that was read for a page, and the error that stopped the reading, if any.
func (h *handler) renderPage(w http.ResponseWriter, p *page, err error) {
	code := http.StatusOK
	if err != nil {
		p.Failure = describeFailure(err)
		code = p.Failure.Code
	}
	h.render(w, code, "page", p)
}

// fill reads what the page shows. After an error, the page has what was read until then.
func (v *viewer) fill(ctx context.Context, p *page) (err error) {
	if p.User, err = v.whoAmI(ctx); apierrors.IsServiceUnavailable(err) && p.Param("kind")+p.Param("view") == "" {
		return v.fillWithoutQuorum(ctx, p, err)
	} else if err != nil {
		return err
	}
	if v.resources, err = v.discover(ctx); err != nil {
		return err
	}
	if err := checkNames(p.Namespace); err != nil {
		p.Navigation = navigation(v.resources)
		return err
	}
	v.allowed = v.listable(ctx, p.Namespace)
	p.Navigation, p.Namespaces = navigation(v.allowed), v.namespaces(ctx)
	if p.Param("object") == "" { // an object of a deleted namespace still has a history
		if err := v.checkNamespace(ctx, p.Namespace); err != nil {
			return err
		}
	}
	v.readProblems(ctx, p)
	name := p.Param("kind")
	switch {
	case name == "" && p.Param("view") == "kinds":
		p.Title, p.Kinds = "All kinds", byGroup(v.allowed)
		return nil
	case name == "" && p.Param("view") == "search":
		p.Title = "Search"
		p.Results, err = v.searchAll(ctx, p)
		return err
	case name == "":
		return v.fillOverview(ctx, p)
	}
	if p.Resource = v.resources.byName(name); p.Resource == nil {
		return statusError(http.StatusNotFound, fmt.Sprintf("The API server does not serve %q.", name))
	}
	if p.Param("object") == "" {
		p.Title = p.Resource.Title()
		p.List, err = v.list(ctx, p)
		return err
	}
	return v.fillObject(ctx, p)
}

func (h *handler) render(w http.ResponseWriter, code int, name string, p *page) {
	var body bytes.Buffer
	if err := h.templates.ExecuteTemplate(&body, name, p); err != nil {
		http.Error(w, "dashboard: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = body.WriteTo(w) // fails only if the browser has disconnected
}

func serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	data, err := fs.ReadFile(embedded, "assets/"+name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	// The system's table of media types varies, and browsers reject a script of another type.
	types := map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}
	w.Header().Set("Content-Type", types[path.Ext(name)])
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", fmt.Sprintf(`"%08x"`, crc32.ChecksumIEEE(data)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(data))
}

// failure is an error as a page shows it.
type failure struct {
	Code                 int
	Title, Message, Hint string
}

func describeFailure(err error) *failure {
	f := &failure{Code: http.StatusServiceUnavailable, Message: err.Error()}
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		f.Code = int(status.ErrStatus.Code)
	}
	switch {
	case f.Code == http.StatusForbidden:
		f.Title, f.Hint = "You do not have permission", "If your permissions are limited to a namespace, enter its name at the top."
	case f.Code == http.StatusNotFound:
		f.Title = "Not found"
	case f.Code == http.StatusTooManyRequests:
		f.Title = "The API server is busy"
	case f.Code >= http.StatusBadRequest && f.Code < http.StatusInternalServerError:
		f.Title = "The request is not valid"
	default:
		f.Code, f.Title, f.Hint = http.StatusServiceUnavailable, "The API server is unavailable", "This page keeps trying, and recovers by itself."
	}
	return f
}
