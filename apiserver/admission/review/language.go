package review

import (
	"sync"

	"github.com/google/cel-go/cel"

	"github.com/keelson-dev/keelson/apiserver/expr"
)

// The variables of expressions.
const (
	varObject     = "object"
	varOld        = "oldObject"
	varParams     = "params"
	varRequest    = "request"
	varNamespace  = "namespaceObject"
	varAuthorizer = "authorizer"
	varResource   = "authorizer.requestResource"
	varVariables  = "variables"
)

// Language is CEL with what expressions about requests can name. It is safe for concurrent use, and made when the first expression is
// compiled.
type Language struct{ env func() (*expr.Env, error) }

// NewLanguage makes a language; it does no work yet.
func NewLanguage() *Language { return &Language{sync.OnceValues(expr.NewEnv)} }

// NewStrictLanguage is like NewLanguage, for validating new expressions; see [expr.NewStrictEnv].
func NewStrictLanguage() *Language { return &Language{sync.OnceValues(expr.NewStrictEnv)} }

// Has says which variables there are beside object, oldObject, request, namespaceObject and variables, and whether expressions may make
// patches.
type Has struct{ Params, Authorizer, Patches bool }

// Scope makes a scope for the expressions of one webhook or policy.
func (l *Language) Scope(has Has) (*expr.Scope, error) { return l.ScopeOf(has, nil, nil) }

// ScopeOf is Scope for objects and parameters of known types. Nil is any type.
func (l *Language) ScopeOf(has Has, object, params *expr.Type) (*expr.Scope, error) {
	env, err := l.env()
	if err != nil {
		return nil, err
	}
	anything := expr.Simple(cel.DynType, 0, 1)
	if object == nil {
		object = anything
	}
	if params == nil {
		params = anything
	}
	variables := map[string]*expr.Type{varObject: object, varOld: object, varRequest: requestType(), varNamespace: namespaceType()}
	if has.Params {
		variables[varParams] = params
	}
	if has.Authorizer {
		variables[varAuthorizer], variables[varResource] = expr.AuthorizerType(), expr.ResourceCheckType()
	}
	return env.Scope(variables, has.Patches)
}

func text() *expr.Type { return expr.Simple(cel.StringType, expr.MaxRequestBytes, 2) }

func texts(names ...string) map[string]*expr.Type {
	out := make(map[string]*expr.Type, len(names))
	for _, n := range names {
		out[n] = text()
	}
	return out
}

// requestType is what expressions can read of a request. Source: k8s.io/apiserver, pkg/admission/plugin/cel.
func requestType() *expr.Type {
	gvk := expr.Object("kubernetes.GroupVersionKind", texts("group", "version", "kind"), 2)
	gvr := expr.Object("kubernetes.GroupVersionResource", texts("group", "version", "resource"), 2)
	user := texts("username", "uid")
	user["groups"] = expr.List(text(), -1)
	user["extra"] = expr.Map(expr.List(text(), -1), -1)
	fields := texts("subResource", "requestSubResource", "name", "namespace", "operation")
	fields["kind"], fields["requestKind"], fields["resource"], fields["requestResource"] = gvk, gvk, gvr, gvr
	fields["userInfo"] = expr.Object("kubernetes.UserInfo", user, 2)
	fields["dryRun"] = expr.Simple(cel.BoolType, 0, 4)
	fields["options"] = expr.Simple(cel.DynType, 0, 1)
	return expr.Object("kubernetes.AdmissionRequest", fields, 2)
}

// namespaceType is what expressions can read of a namespace.
func namespaceType() *expr.Type {
	at, number := expr.Simple(cel.TimestampType, 32, 20), expr.Simple(cel.IntType, 0, 1)
	meta := texts("name", "generateName", "namespace", "UID", "resourceVersion")
	meta["labels"], meta["annotations"], meta["finalizers"] = expr.Map(text(), -1), expr.Map(text(), -1), expr.List(text(), -1)
	meta["creationTimestamp"], meta["deletionTimestamp"], meta["deletionGracePeriodSeconds"], meta["generation"] = at, at, number, number
	condition := texts("status", "type", "message", "reason")
	condition["lastTransitionTime"] = at
	status := texts("phase")
	status["conditions"] = expr.List(expr.Object("kubernetes.NamespaceCondition", condition, 2), -1)
	return expr.Object("kubernetes.Namespace", map[string]*expr.Type{
		"metadata": expr.Object("kubernetes.NamespaceMetadata", meta, 2),
		"spec":     expr.Object("kubernetes.NamespaceSpec", map[string]*expr.Type{"finalizers": expr.List(text(), -1)}, 2),
		"status":   expr.Object("kubernetes.NamespaceStatus", status, 2),
	}, 2)
}
