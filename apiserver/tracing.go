package apiserver

import (
	"context"
	"path"

	"go.opentelemetry.io/otel/attribute"
	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// startWrite starts the span of a write, such as "create pods/binding". The server must have a tracer.
func (s *Server) startWrite(ctx context.Context, user authn.User, req *client.Request) (context.Context, oteltrace.Span) {
	name, resource := req.Name, "unknown"
	if name == "" && req.Object != nil {
		name = req.Object.GetName()
	}
	if req.Kind != nil {
		resource = path.Join(req.Kind.Plural, req.Subresource)
	}
	return s.tracer.Start(ctx, string(req.Verb)+" "+resource, oteltrace.WithAttributes( //nolint:spancheck // the caller ends it
		attribute.String("k8s.namespace.name", req.Namespace), attribute.String("keelson.object.name", name), attribute.String("user.name", user.Name)))
}
