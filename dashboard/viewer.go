package dashboard

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/certs/logintoken"
)

const (
	mediaJSON = "application/json"

	// probeTimeout limits the requests that every page makes, so that an unavailable API server is reported soon.
	probeTimeout = 5 * time.Second

	// reportTimeout lets a member give up on the one that runs the controllers, and report that.
	reportTimeout = 12 * time.Second
)

// viewer reads from the API server with one user's permissions, for the duration of one page.
type viewer struct {
	api        http.Handler
	tables     *tableCache
	token      string            // empty if api serves as the viewer
	login      *logintoken.Login // replaces a token of "token create dashboard"
	trusted    bool              // api serves as the viewer
	identity   digest            // of the token or the user
	remoteAddr string            // for the audit log
	checks     []HealthCheck

	administrator bool
	resources     resources
	problems      problems
	allowed       resources // those that the viewer may be able to list in the page's namespace
}

func (h *handler) viewer(r *http.Request, token string) *viewer {
	v := &viewer{api: h.api, tables: h.tables, token: token, identity: sha256.Sum256([]byte(token)), remoteAddr: r.RemoteAddr}
	v.checks = h.cfg.Health
	v.login, _ = logintoken.Verify(token) // the API server judges any other token
	return v
}

// viewerAs returns the viewer for a user whom the application has logged in.
func (h *handler) viewerAs(r *http.Request, user authn.User) *viewer {
	v := h.viewer(r, "")
	v.api, v.trusted = h.api.(impersonator).HandlerFor(user), true
	v.identity = sha256.Sum256(fmt.Appendf(nil, "%#v", user))
	return v
}

// whoAmI returns the viewer's user name. An anonymous user is unauthorized, whatever the API server allows it.
func (v *viewer) whoAmI(ctx context.Context) (string, error) {
	if (v.token == "" && !v.trusted) || strings.ContainsFunc(v.token, func(c rune) bool { return c < ' ' || c > '~' }) {
		return "", apierrors.NewUnauthorized("not a bearer token")
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, err := v.send(ctx, http.MethodPost, "/apis/authentication.k8s.io/v1/selfsubjectreviews", mediaJSON,
		strings.NewReader(`{"apiVersion":"authentication.k8s.io/v1","kind":"SelfSubjectReview"}`))
	if err != nil {
		return "", err
	}
	defer body.Close()
	var review authenticationv1.SelfSubjectReview
	if err := json.NewDecoder(body).Decode(&review); err != nil {
		return "", fmt.Errorf("read SelfSubjectReview: %w", err)
	}
	if name := review.Status.UserInfo.Username; name != "" && name != authn.UserAnonymous {
		v.administrator = slices.Contains(review.Status.UserInfo.Groups, authn.GroupMasters)
		return name, nil
	}
	return "", apierrors.NewUnauthorized("anonymous")
}

func (v *viewer) get(ctx context.Context, path string, into any) error {
	return v.getAs(ctx, path, mediaJSON, into)
}

// report reads a route of package adminapi, which the member that runs the controllers serves for all.
func (v *viewer) report(ctx context.Context, path string, query url.Values, into any) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	return v.get(ctx, path+"?"+query.Encode(), into)
}

func (v *viewer) getAs(ctx context.Context, path, accept string, into any) error {
	body, err := v.open(ctx, path, accept)
	if err != nil {
		return err
	}
	defer body.Close()
	decoder := json.NewDecoder(body)
	decoder.UseNumber()
	if err := decoder.Decode(into); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

func (v *viewer) open(ctx context.Context, path, accept string) (io.ReadCloser, error) {
	return v.send(ctx, http.MethodGet, path, accept, http.NoBody)
}

// send calls the API handler, and returns the body of a successful response as it is written. Closing the body or canceling ctx cancels the
// request.
func (v *viewer) send(ctx context.Context, method, path, accept string, content io.Reader) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, method, path, content)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	r.RequestURI, r.RemoteAddr = path, v.remoteAddr
	r.Header = http.Header{"Accept": {accept}, "Content-Type": {mediaJSON}, "User-Agent": {"keelson-dashboard"}}
	if v.login != nil {
		ctx = v.login.Context(ctx)
	} else if !v.trusted {
		r.Header.Set("Authorization", "Bearer "+v.token)
	}
	ctx, cancel := context.WithCancel(ctx)
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() { _ = writer.CloseWithError(ctx.Err()) })
	w := &pipeResponse{PipeWriter: writer, header: http.Header{}, started: make(chan struct{})}
	go w.serve(v.api, r.WithContext(ctx))

	select {
	case <-w.started:
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		cancel()
		return nil, fmt.Errorf("no response: %w", err)
	}
	if w.code >= http.StatusOK && w.code < http.StatusMultipleChoices {
		return responseBody{reader, cancel}, nil
	}
	defer cancel()
	text, _ := io.ReadAll(io.LimitReader(reader, 16<<10)) // the code is enough if this fails
	var status metav1.Status
	if json.Unmarshal(text, &status) != nil {
		status.Message = strings.TrimSpace(string(text))
	}
	return nil, statusError(w.code, cmp.Or(status.Message, http.StatusText(w.code)))
}

func statusError(code int, message string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{Status: metav1.StatusFailure, Code: int32(code), Message: message}}
}

// checkNames keeps names from a URL from leading to another API path, such as a subresource.
func checkNames(names ...string) error {
	for _, name := range names {
		if name == "." || name == ".." || strings.ContainsAny(name, "/%") {
			return apierrors.NewBadRequest(fmt.Sprintf("%q is not a name: it must not be . or .., or contain / or %%", name))
		}
	}
	return nil
}

type responseBody struct {
	io.Reader
	cancel context.CancelFunc
}

func (b responseBody) Close() error {
	b.cancel()
	return nil
}

// pipeResponse is an http.ResponseWriter that is read while it is written.
type pipeResponse struct {
	*io.PipeWriter
	header  http.Header
	once    sync.Once
	code    int
	started chan struct{} // closed when code is set
}

func (w *pipeResponse) serve(api http.Handler, r *http.Request) {
	defer func() {
		if recover() != nil { // as in net/http, this is how a handler aborts a response
			w.WriteHeader(http.StatusInternalServerError)
			_ = w.CloseWithError(errors.New("the response was aborted"))
		}
	}()
	api.ServeHTTP(w, r)
	w.WriteHeader(http.StatusOK)
	_ = w.CloseWithError(r.Context().Err())
}

func (w *pipeResponse) Header() http.Header { return w.header }

func (w *pipeResponse) WriteHeader(code int) {
	w.once.Do(func() {
		w.code = code
		close(w.started)
	})
}

func (w *pipeResponse) Write(data []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.PipeWriter.Write(data)
}

func (w *pipeResponse) Flush() { w.WriteHeader(http.StatusOK) }
