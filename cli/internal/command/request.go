package command

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// requestTimeout is the default --timeout of commands that make a few quick requests.
const requestTimeout = 30 * time.Second

// call sends a request to a route outside the Kubernetes API, and decodes the response. Either body may be nil.
func (r *remote) call(ctx context.Context, method, path string, request, response any) error {
	body, err := r.open(ctx, method, path, request)
	if err != nil {
		return err
	}
	defer body.Close()
	if response == nil {
		return nil
	}
	if err := json.NewDecoder(body).Decode(response); err != nil {
		return fmt.Errorf("%s %s: read the response: %w", method, path, err)
	}
	return nil
}

// open is call for a response that is a stream.
func (r *remote) open(ctx context.Context, method, path string, request any) (io.ReadCloser, error) {
	return r.openAs(ctx, "application/json, */*", method, path, request)
}

// openAs is open with an Accept header. It serves the forms of the Kubernetes API that a client.Client lacks, such as tables.
func (r *remote) openAs(ctx context.Context, accept, method, path string, request any) (io.ReadCloser, error) {
	var body bytes.Buffer
	if request != nil {
		if err := json.NewEncoder(&body).Encode(request); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(r.config.Server, "/")+path, &body)
	if err != nil {
		return nil, err
	}
	r.setHeaders(req.Header)
	req.Header.Set("Accept", accept)
	transport, err := r.transport()
	if err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.config.Server, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	return nil, responseError(req, resp)
}

// read decodes the response to a GET. Whole numbers in fields of type any become int64, as in unstructured objects.
func (r *remote) read(ctx context.Context, accept, path string, response any) error {
	body, err := r.openAs(ctx, accept, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	data, err := io.ReadAll(body)
	if err == nil {
		err = kjson.UnmarshalCaseSensitivePreserveInts(data, response)
	}
	if err != nil {
		return fmt.Errorf("GET %s: read the response: %w", path, err)
	}
	return nil
}

// do sends a request of the Kubernetes API. The object is nil if the response has none.
func (r *remote) do(ctx context.Context, req *client.Request) (*object, error) {
	resp, err := r.client.Do(ctx, req)
	if err != nil {
		return nil, err
	}
	obj, _ := resp.Object.(*object)
	return obj, nil
}

func (r *remote) setHeaders(h http.Header) {
	h.Set("Content-Type", "application/json")
	h.Set("User-Agent", r.config.UserAgent)
	if r.config.Token != "" {
		h.Set("Authorization", "Bearer "+r.config.Token)
	}
	as := r.config.Impersonate
	if as.Username == "" {
		return
	}
	h.Set("Impersonate-User", as.Username)
	h["Impersonate-Group"] = as.Groups
	if as.UID != "" {
		h.Set("Impersonate-Uid", as.UID)
	}
	for key, values := range as.Extra {
		h["Impersonate-Extra-"+url.QueryEscape(key)] = values
	}
}

// transport returns a transport for a single request.
func (r *remote) transport() (*http.Transport, error) {
	cfg := &tls.Config{ServerName: r.config.ServerName, InsecureSkipVerify: r.config.Insecure}
	if len(r.config.CAData) > 0 {
		cfg.RootCAs = x509.NewCertPool()
		cfg.RootCAs.AppendCertsFromPEM(r.config.CAData) // https.New has checked it
	}
	if len(r.config.CertData) > 0 {
		pair, err := tls.X509KeyPair(r.config.CertData, r.config.KeyData)
		if err != nil {
			return nil, err
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	const timeout = 10 * time.Second
	dial := r.config.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: timeout}).DialContext
	}
	return &http.Transport{TLSClientConfig: cfg, DialContext: dial, TLSHandshakeTimeout: timeout, DisableKeepAlives: true}, nil
}

func responseError(req *http.Request, resp *http.Response) error {
	data, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<16)) // the status code is enough without it
	var status metav1.Status
	isStatus := json.Unmarshal(data, &status) == nil && status.Kind == "Status"
	switch {
	case resp.StatusCode == http.StatusNotFound && (!isStatus || strings.Contains(status.Message, "could not find the requested resource")):
		status.Code, status.Reason = http.StatusNotFound, metav1.StatusReasonNotFound
		status.Message = req.URL.Host + " does not serve " + req.URL.Path + ": it may run an older release"
	case resp.StatusCode == http.StatusMethodNotAllowed && strings.Contains(req.URL.Path, "/keelson/v1/"):
		status.Code, status.Reason = http.StatusMethodNotAllowed, metav1.StatusReasonMethodNotAllowed
		status.Message = req.URL.Host + " does not serve " + req.Method + " " + req.URL.Path + ": it may run an older release"
	case !isStatus:
		return fmt.Errorf("%s %s: %s: %s", req.Method, req.URL.Redacted(), resp.Status, bytes.TrimSpace(data[:min(len(data), 200)]))
	}
	return &apierrors.StatusError{ErrStatus: status}
}

// poll calls done twice a second, until it reports true or fails.
func poll(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !rungroup.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// await polls until pending returns "". It prints the pending state whenever that changes, and keeps polling through a loss of quorum.
func (r *remote) await(ctx context.Context, pending func() (string, error)) error {
	var last string
	err := poll(ctx, func() (bool, error) {
		now, err := pending()
		if apierrors.IsServiceUnavailable(err) && ctx.Err() == nil {
			now, err = "the control plane: "+err.Error(), nil
		}
		if err == nil && now != "" && now != last {
			last = now
			r.note("waiting for %s", now)
		}
		return err == nil && now == "", err
	})
	if err != nil && ctx.Err() != nil && last != "" {
		return fmt.Errorf("still waiting for %s", printable(last))
	}
	return err
}

// note prints a line of progress or advice.
func (r *remote) note(format string, args ...any) {
	fmt.Fprintln(r.cmd.ErrOrStderr(), cmdline.PrintableLine(format, args...))
}

// done prints a command's result.
func (r *remote) done(format string, args ...any) error {
	_, err := fmt.Fprintln(r.cmd.OutOrStdout(), cmdline.PrintableLine(format, args...))
	return err
}
