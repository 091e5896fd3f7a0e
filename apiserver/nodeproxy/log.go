package nodeproxy

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/coder/websocket"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client/stream"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// The WebSocket subprotocols of logs. Without one, messages are binary.
const (
	protocolBinary = "binary.k8s.io"
	protocolBase64 = "base64.binary.k8s.io"
)

// maxRefusal limits how much of a kubelet's error message is read.
const maxRefusal = 50000

// errNoLog is the error for the log of a pod that is not scheduled. Over HTTP, that log is empty.
var errNoLog = apierrors.NewBadRequest("the pod does not have a host assigned")

// Logs reads a container's log. ctx bounds the whole stream; the caller closes the reader.
func (p *Proxy) Logs(ctx context.Context, namespace, pod string, opts corev1.PodLogOptions) (io.ReadCloser, error) {
	resp, err := p.openLog(ctx, namespace, pod, stream.LogQuery(opts))
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer func() { _ = resp.Body.Close() }()
		return nil, stream.StatusError(resp)
	}
	return resp.Body, nil
}

// serveLog responds with a log as plain text, or over a WebSocket. No header passes between the client and the kubelet.
func (p *Proxy) serveLog(w http.ResponseWriter, r *http.Request, namespace, pod string) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	resp, err := p.openLog(ctx, namespace, pod, r.URL.Query())
	if errors.Is(err, errNoLog) {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode < http.StatusOK || resp.StatusCode > http.StatusPartialContent {
		return logError(resp, pod)
	}
	if !isWebSocket(r) {
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		if _, err := io.Copy(flushWriter{w}, resp.Body); err != nil && ctx.Value(http.ServerContextKey) != nil {
			panic(http.ErrAbortHandler) // so that the client does not mistake a part of the log for all of it
		}
		return nil
	}
	socket, err := linger.Accept(w, r, protocolBinary, protocolBase64)
	if err != nil {
		return nil // the client has been told
	}
	context.AfterFunc(socket.CloseRead(ctx), cancel)
	code := websocket.StatusNormalClosure
	if _, err := io.Copy(logWriter{ctx, socket}, resp.Body); err != nil {
		code = websocket.StatusInternalError
	}
	socket.Close(code, "", ctx.Done())
	return nil
}

// openLog returns the kubelet's response to a request for a log, unless that is a redirect.
func (p *Proxy) openLog(ctx context.Context, namespace, pod string, q url.Values) (*http.Response, error) {
	args, err := logArgs(pod, q)
	if err != nil {
		return nil, err
	}
	t, err := p.locate(ctx, namespace, pod, "log", q)
	if err != nil {
		return nil, err
	}
	t.args = args
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.url(t).String(), nil)
	if err != nil {
		return nil, fmt.Errorf("nodeproxy: %w", err)
	}
	resp, err := p.httpClient(t.node).Do(req)
	if errors.Is(err, errRedirect) {
		return nil, failure(err)
	}
	if err != nil {
		if truth(q, "insecureSkipTLSVerifyBackend") {
			err = fmt.Errorf("%w (insecureSkipTLSVerifyBackend is not supported: the kubelet needs a valid certificate)", err)
		}
		return nil, p.unreachable(ctx, t, err)
	}
	return resp, nil
}

// logError returns the status that kube-apiserver derives from a kubelet's error.
func logError(resp *http.Response, pod string) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusal))
	switch resp.StatusCode {
	case http.StatusBadRequest:
		return apierrors.NewBadRequest(strings.TrimSpace(string(text))) // Keelson's kubelets add a newline, and so does kubectl
	case http.StatusInternalServerError:
		return apierrors.NewInternalError(errors.New(string(text)))
	}
	return apierrors.NewGenericServerResponse(resp.StatusCode, "", schema.GroupResource{Resource: "pods/log"}, pod, string(text), 0, false)
}

// flushWriter sends each write at once, so that a followed log is read as it is written.
type flushWriter struct{ w http.ResponseWriter }

func (f flushWriter) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	_ = http.NewResponseController(f.w).Flush()
	return n, err
}

// logWriter sends each write as one message.
type logWriter struct {
	ctx    context.Context
	socket *linger.Socket
}

func (l logWriter) Write(p []byte) (int, error) {
	if l.socket.Subprotocol() == protocolBase64 {
		return len(p), l.socket.Write(l.ctx, websocket.MessageText, base64.StdEncoding.AppendEncode(nil, p))
	}
	return len(p), l.socket.Write(l.ctx, websocket.MessageBinary, p)
}

func logArgs(pod string, q url.Values) (url.Values, error) {
	args := url.Values{}
	for _, name := range []string{"follow", "timestamps", "previous"} {
		if truth(q, name) {
			args.Set(name, "true")
		}
	}
	var errs field.ErrorList
	for _, name := range []string{"tailLines", "limitBytes", "sinceSeconds"} {
		v := q.Get(name)
		if v == "" {
			continue
		}
		n, err := strconv.ParseInt(v, 10, 64)
		switch {
		case err != nil:
			return nil, apierrors.NewBadRequest(err.Error())
		case name == "tailLines" && n < 0:
			errs = append(errs, field.Invalid(field.NewPath(name), n, "must be greater than or equal to 0"))
		case name == "sinceSeconds" && q.Get("sinceTime") != "":
			errs = append(errs, field.Forbidden(field.NewPath(""), "at most one of `sinceTime` or `sinceSeconds` may be specified"))
		case name != "tailLines" && n < 1:
			errs = append(errs, field.Invalid(field.NewPath(name), n, "must be greater than 0"))
		}
		args.Set(name, v)
	}
	if len(errs) > 0 {
		return nil, apierrors.NewInvalid(schema.GroupKind{Kind: "PodLogOptions"}, pod, errs)
	}
	for _, name := range []string{"sinceTime", "stream"} {
		if v := q.Get(name); v != "" {
			args.Set(name, v)
		}
	}
	return args, nil
}
