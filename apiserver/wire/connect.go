package wire

import (
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	vfield "k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/shares"
)

// connect passes a request for a running container to its node agent, and one for a program to the program.
func (c *call) connect() error {
	if !slices.Contains(methods(c.path.subresource), c.r.Method) {
		return methodNotAllowed()
	}
	verb := c.verb(false)
	if err := c.h.allowed(c.r.Context(), c.attributes(verb)); err != nil {
		return err
	}
	// A GET that opens a stream does as much as a POST, so it needs both verbs. So does one that a node agent gets through the proxy.
	agent := c.kind.Is(kind.Node.Kind()) && c.r.Header.Get("Upgrade") != ""
	if verb != "create" && c.path.subresource != "log" && (c.path.subresource != "proxy" || agent) {
		if err := c.h.allowed(c.r.Context(), c.attributes("create")); err != nil {
			return err
		}
	}
	if on, set := c.h.cfg.FeatureGates["PodLogsQuerySplitStreams"]; set && !on && c.path.subresource == "log" && c.q.Has("stream") {
		return apierrors.NewInvalid(schema.GroupKind{Kind: "PodLogOptions"}, c.path.name, vfield.ErrorList{vfield.Forbidden(vfield.NewPath("stream"), "may not be specified")})
	}
	nodes := c.h.cfg.Nodes
	if nodes == nil {
		return apierrors.NewGenericServerResponse(http.StatusServiceUnavailable, verb, c.kind.GroupResource(), c.path.name, "this server reaches no node agents", 0, true)
	}
	if err := c.admitConnect(); err != nil {
		return err
	}
	c.w.ticket.Release()
	r := c.r.WithContext(shares.WithStream(c.r.Context(), c.user, c.kind.String(), c.path.namespace, c.path.name))
	if c.path.subresource == "proxy" {
		_ = http.NewResponseController(c.w).SetReadDeadline(time.Time{}) // how long a program's clients may talk is its own affair
		return nodes.Forward(c.w, r, c.kind, c.path.namespace, c.path.name, c.path.behind)
	}
	return nodes.ServeHTTP(c.w, r, c.path.namespace, c.path.name, c.path.subresource)
}

// admitConnect asks whether the connection may be opened. Logs are read, which nobody is asked about.
func (c *call) admitConnect() error {
	if c.h.cfg.Connect == nil || c.path.subresource == "log" {
		return nil
	}
	q := c.q
	if c.path.subresource == "proxy" {
		q = url.Values{"path": {c.path.behind}}
	}
	var err error
	if c.req.Object, err = optionsOf(c.kind.ConnectOptions(c.path.subresource), q); err != nil {
		return err
	}
	warnings, err := c.h.cfg.Connect(c.r.Context(), c.user, c.req)
	if err == nil {
		warn(c.w, warnings)
	}
	return err
}

// kubeletNames are further names for parameters of exec and attach, which package nodeproxy accepts.
var kubeletNames = map[string]string{"stdin": "input", "stdout": "output", "stderr": "error"}

// isTrue reads a boolean parameter as kube-apiserver does: one that does not say false is true.
func isTrue(value string) bool { return !strings.EqualFold(value, "false") && value != "0" }

// optionsOf reads the query of a stream as the kind of options that it has, such as PodExecOptions.
func optionsOf(name string, q url.Values) (kind.Instance, error) {
	var into any
	switch name {
	case "PodExecOptions":
		into = &corev1.PodExecOptions{}
	case "PodAttachOptions":
		into = &corev1.PodAttachOptions{}
	case "PodPortForwardOptions":
		into = &corev1.PodPortForwardOptions{}
	case "PodProxyOptions":
		into = &corev1.PodProxyOptions{}
	case "ServiceProxyOptions":
		into = &corev1.ServiceProxyOptions{}
	case "NodeProxyOptions":
		into = &corev1.NodeProxyOptions{}
	default:
		return nil, apierrors.NewInternalError(fmt.Errorf("the options of the stream, %q, are unknown", name))
	}
	v := reflect.ValueOf(into).Elem()
	for i := range v.NumField() {
		field, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		given := q[field]
		if alias := q[kubeletNames[field]]; kubeletNames[field] != "" && len(alias) > 0 && isTrue(alias[0]) {
			given = alias
		}
		if field == "" || len(given) == 0 {
			continue
		}
		switch to := v.Field(i).Addr().Interface().(type) {
		case *bool:
			*to = isTrue(given[0])
		case *string:
			*to = given[0]
		case *[]string:
			*to = given
		case *[]int32:
			for text := range strings.SplitSeq(strings.Join(given, ","), ",") {
				n, err := strconv.ParseInt(text, 10, 32)
				if err != nil {
					return nil, apierrors.NewBadRequest(fmt.Sprintf("%s: %q is no number", field, text))
				}
				*to = append(*to, int32(n))
			}
		}
	}
	return ConnectOptions(name, into)
}

// ConnectOptions are the options of a stream, a pointer to a struct of core/v1, as the object of an admission request.
func ConnectOptions(name string, options any) (kind.Instance, error) {
	object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(options)
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	object["apiVersion"], object["kind"] = "v1", name
	return &unstructured.Unstructured{Object: object}, nil
}
