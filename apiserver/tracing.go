package apiserver

import (
	"context"
	"path"

	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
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
	return s.tracer.Start(ctx, tracing.Text(string(req.Verb)+" "+resource), oteltrace.WithAttributes( //nolint:spancheck // the caller ends it
		tracing.String("k8s.namespace.name", req.Namespace), tracing.String("keelson.object.name", name), tracing.String("user.name", user.Name)))
}
