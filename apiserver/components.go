package apiserver

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// components answers reads of ComponentStatuses, which are never stored: each check of /readyz is one. The kind is deprecated, and kubectl get
// componentstatuses still asks for it.
func (c *call) components(ctx context.Context) (*client.Response, error) {
	if c.req.Verb != client.Get && c.req.Verb != client.List || c.req.Subresource != "" {
		return nil, apierrors.NewMethodNotSupported(c.kind.GroupResource(), string(c.req.Verb))
	}
	sel, err := c.selector()
	if err != nil {
		return nil, err
	}
	resp := &client.Response{Items: []kind.Instance{}}
	for _, check := range c.server.checks() {
		if c.req.Verb == client.Get && check.Name != c.req.Name || strings.Contains(check.Name, "/") { // no object can have such a name
			continue
		}
		obj := kind.ComponentStatus.New()
		c.kind.Stamp(obj)
		obj.Name = check.Name
		healthy := corev1.ComponentCondition{Type: corev1.ComponentHealthy, Status: corev1.ConditionTrue, Message: "ok"}
		if err := check.Run(ctx); err != nil {
			healthy.Status, healthy.Message, healthy.Error = corev1.ConditionFalse, "", err.Error()
		}
		obj.Conditions = []corev1.ComponentCondition{healthy}
		if c.req.Verb == client.Get {
			return &client.Response{Object: obj}, nil
		}
		if sel.matches(obj) {
			resp.Items = append(resp.Items, obj)
		}
	}
	if c.req.Verb == client.Get {
		return nil, notFound(c.kind, c.req.Name)
	}
	return resp, nil
}
