package builtin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func ingresses() behaviour[*networkingv1.Ingress] {
	return behaviour[*networkingv1.Ingress]{
		validate:       validateIngress,
		validateStatus: validateIngressStatus,
		status:         true,
		warnings: func(i, old *networkingv1.Ingress) []string {
			if _, ok := i.Annotations[ingressClassAnnotation]; old != nil || !ok || i.Spec.IngressClassName != nil {
				return nil
			}
			return []string{fmt.Sprintf("annotation %q is deprecated, please use 'spec.ingressClassName' instead", ingressClassAnnotation)}
		},
		columns: []kind.Column{
			nameColumn(),
			column("Class", "Which controller serves it", func(i *networkingv1.Ingress, _ time.Time) any {
				if i.Spec.IngressClassName == nil {
					return none
				}
				return *i.Spec.IngressClassName
			}),
			column("Hosts", "Host names that it matches", func(i *networkingv1.Ingress, _ time.Time) any { return ingressHosts(i) }),
			column("Address", "Where it is reached", func(i *networkingv1.Ingress, _ time.Time) any { return ingressAddress(i) }),
			column("Ports", "80, and 443 with TLS", func(i *networkingv1.Ingress, _ time.Time) any {
				if len(i.Spec.TLS) > 0 {
					return "80, 443"
				}
				return "80"
			}),
			ageColumn(),
		},
	}
}

func ingressClasses() behaviour[*networkingv1.IngressClass] {
	return behaviour[*networkingv1.IngressClass]{
		defaults: func(c *networkingv1.IngressClass) {
			if c.Spec.Parameters != nil {
				setPtr(&c.Spec.Parameters.Scope, networkingv1.IngressClassParametersReferenceScopeCluster)
			}
		},
		validate:   validateIngressClass,
		generation: kind.GenerationAlways,
		columns: []kind.Column{
			{Name: "Name", Type: "string", Format: "name", Description: "Name of the object", Cell: func(obj kind.Instance, _ time.Time) any {
				if obj.GetAnnotations()[networkingv1.AnnotationIsDefaultIngressClass] == "true" {
					return obj.GetName() + " (default)"
				}
				return obj.GetName()
			}},
			column("Controller", "Which controller serves the class", func(c *networkingv1.IngressClass, _ time.Time) any { return c.Spec.Controller }),
			column("Parameters", "Object with further settings", func(c *networkingv1.IngressClass, _ time.Time) any {
				p := c.Spec.Parameters
				if p == nil {
					return none
				}
				if group := deref(p.APIGroup); group != "" {
					return fmt.Sprintf("%s.%s/%s", p.Kind, group, p.Name)
				}
				return p.Kind + "/" + p.Name
			}),
			ageColumn(),
		},
	}
}

func validateIngress(i, old *networkingv1.Ingress) field.ErrorList {
	spec, s := field.NewPath("spec"), &i.Spec
	var errs field.ErrorList
	if s.DefaultBackend == nil && len(s.Rules) == 0 {
		errs = append(errs, field.Invalid(spec, gonames.Of(s.Rules), "either `defaultBackend` or `rules` must be specified"))
	}
	if s.DefaultBackend != nil {
		errs = append(errs, validateBackend(*s.DefaultBackend, spec.Child("defaultBackend"))...)
	}
	lax := old != nil && slices.ContainsFunc(old.Spec.Rules, legacyWildcardRule)
	for n, r := range s.Rules {
		if lax && strings.Contains(r.Host, "*") {
			r.HTTP = nil
		}
		errs = append(errs, validateIngressRule(r, spec.Child("rules").Index(n))...)
	}
	for n, t := range s.TLS {
		here := spec.Child("tls").Index(n)
		for m, host := range t.Hosts {
			errs = append(errs, checkName(host, here.Child("hosts").Index(m), ingressHost)...)
		}
		errs = append(errs, mayName(t.SecretName, here.Child("secretName"), dnsSubdomain)...)
	}
	if s.IngressClassName != nil {
		errs = append(errs, checkName(*s.IngressClassName, spec.Child("ingressClassName"), dnsSubdomain)...)
	}
	if class, ok := i.Annotations[ingressClassAnnotation]; old == nil && ok && s.IngressClassName != nil && class != *s.IngressClassName {
		errs = append(errs, field.Invalid(field.NewPath("annotations", ingressClassAnnotation), class, "must match `ingressClassName` when both are specified"))
	}
	return errs
}

// legacyWildcardRule reports whether a wildcard rule names a Service that is not an RFC 1035 label. kube-apiserver takes that for a rule from
// before the paths of wildcard hosts were validated, and validates none of them in an update.
func legacyWildcardRule(r networkingv1.IngressRule) bool {
	return strings.Contains(r.Host, "*") && r.HTTP != nil && slices.ContainsFunc(r.HTTP.Paths, func(p networkingv1.HTTPIngressPath) bool {
		return p.Backend.Service != nil && len(validation.IsDNS1035Label(p.Backend.Service.Name)) > 0
	})
}

func validateIngressStatus(i, old *networkingv1.Ingress) field.ErrorList {
	var errs field.ErrorList
	var known []string
	for _, in := range old.Status.LoadBalancer.Ingress {
		known = append(known, in.IP)
	}
	for n, in := range i.Status.LoadBalancer.Ingress {
		here := field.NewPath("status", "loadBalancer", "ingress").Index(n)
		if in.IP != "" {
			errs = append(errs, oldIP(in.IP, here.Child("ip"), known...)...)
		}
		errs = append(errs, balancerName(in.Hostname, here.Child("hostname"))...)
	}
	return errs
}

func validateIngressRule(r networkingv1.IngressRule, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if isAddress(r.Host) {
		errs = append(errs, field.Invalid(at.Child("host"), r.Host, "must be a DNS name, not an IP address"))
	}
	errs = append(errs, mayName(r.Host, at.Child("host"), ingressHost)...)
	if r.HTTP == nil {
		return errs
	}
	paths := at.Child("http", "paths")
	if len(r.HTTP.Paths) == 0 {
		errs = append(errs, field.Required(paths, ""))
	}
	for i, p := range r.HTTP.Paths {
		errs = append(errs, validateIngressPath(p, paths.Index(i))...)
	}
	return errs
}

func validateIngressPath(p networkingv1.HTTPIngressPath, at *field.Path) field.ErrorList {
	if p.PathType == nil {
		return field.ErrorList{field.Required(at.Child("pathType"), "pathType must be specified")}
	}
	var errs field.ErrorList
	never := func(wrong bool, why string) {
		if wrong {
			errs = append(errs, field.Invalid(at.Child("path"), p.Path, why))
		}
	}
	relative := !strings.HasPrefix(p.Path, "/")
	switch *p.PathType {
	case networkingv1.PathTypeExact, networkingv1.PathTypePrefix:
		never(relative, "must be an absolute path")
		for _, part := range []string{"//", "/./", "/../", "%2f", "%2F"} {
			never(strings.Contains(p.Path, part), "must not contain '"+part+"'")
		}
		for _, end := range []string{"/..", "/."} {
			never(strings.HasSuffix(p.Path, end), "cannot end with '"+end+"'")
		}
	case networkingv1.PathTypeImplementationSpecific:
		never(relative && p.Path != "", "must be an absolute path")
	default:
		errs = append(errs, supported(*p.PathType, at.Child("pathType"), networkingv1.PathTypeExact, networkingv1.PathTypeImplementationSpecific, networkingv1.PathTypePrefix)...)
	}
	return append(errs, validateBackend(p.Backend, at.Child("backend"))...)
}

func validateBackend(b networkingv1.IngressBackend, at *field.Path) field.ErrorList {
	switch {
	case b.Resource != nil && b.Service != nil:
		return field.ErrorList{field.Invalid(at, "", "cannot set both resource and service backends")}
	case b.Resource != nil:
		return validateLocalReference(b.Resource.APIGroup, b.Resource.Kind, b.Resource.Name, at.Child("resource"))
	case b.Service == nil:
		return field.ErrorList{field.Invalid(at, "", "resource or service backend is required")}
	}
	errs := needName(b.Service.Name, at.Child("service", "name"), dnsLabel)
	port := at.Child("service", "port")
	switch p := b.Service.Port; {
	case p.Name != "" && p.Number != 0:
		return append(errs, field.Invalid(at, "", "cannot set both port name & port number"))
	case p.Name != "":
		return append(errs, checkName(p.Name, port.Child("name"), validation.IsValidPortName)...)
	case p.Number != 0:
		return append(errs, portNumber(p.Number, port.Child("number"))...)
	}
	return append(errs, field.Required(at, "port name or number is required"))
}

func validateLocalReference(group *string, kind, name string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if group != nil {
		errs = checkName(*group, at.Child("apiGroup"), dnsSubdomain)
	}
	errs = append(errs, needName(kind, at.Child("kind"), pathSegment)...)
	return append(errs, needName(name, at.Child("name"), pathSegment)...)
}

// maxIngressController bounds the name of a controller. Source: k8s.io/api, networking/v1.
const maxIngressController = 250

func validateIngressClass(c, old *networkingv1.IngressClass) field.ErrorList {
	var errs field.ErrorList
	spec := field.NewPath("spec")
	controller := spec.Child("controller")
	if old != nil {
		errs = immutable(c.Spec.Controller, old.Spec.Controller, controller)
	}
	if len(c.Spec.Controller) > maxIngressController {
		errs = append(errs, field.TooLong(controller, "", maxIngressController))
	}
	errs = append(errs, validation.IsDomainPrefixedPath(controller, c.Spec.Controller)...)
	p := c.Spec.Parameters
	if p == nil {
		return errs
	}
	at := spec.Child("parameters")
	errs = append(errs, validateLocalReference(p.APIGroup, p.Kind, p.Name, at)...)
	errs = append(errs, supported(deref(p.Scope), at.Child("scope"), networkingv1.IngressClassParametersReferenceScopeCluster, networkingv1.IngressClassParametersReferenceScopeNamespace)...)
	switch here := at.Child("namespace"); deref(p.Scope) {
	case networkingv1.IngressClassParametersReferenceScopeNamespace:
		if p.Namespace == nil {
			errs = append(errs, field.Required(here, "`parameters.scope` is set to 'Namespace'"))
		} else {
			errs = append(errs, checkName(*p.Namespace, here, dnsLabel)...)
		}
	case networkingv1.IngressClassParametersReferenceScopeCluster:
		if p.Namespace != nil {
			errs = append(errs, field.Forbidden(here, "`parameters.scope` is set to 'Cluster'"))
		}
	}
	return postpone(errs, "kind", "name")
}

// ingressHost is a name, or one with * as its first part.
func ingressHost(host string) []string {
	if strings.Contains(host, "*") {
		return validation.IsWildcardDNS1123Subdomain(host)
	}
	return validation.IsDNS1123Subdomain(host)
}

func ingressHosts(i *networkingv1.Ingress) string {
	const most = 3
	var hosts []string
	for _, r := range i.Spec.Rules {
		if len(hosts) == most {
			return fmt.Sprintf("%s + %d more...", strings.Join(hosts, ","), len(i.Spec.Rules)-most)
		}
		if r.Host != "" {
			hosts = append(hosts, r.Host)
		}
	}
	if len(hosts) == 0 {
		return "*"
	}
	return strings.Join(hosts, ",")
}

func ingressAddress(i *networkingv1.Ingress) string {
	var all []string
	for _, in := range i.Status.LoadBalancer.Ingress {
		if in.IP != "" {
			all = append(all, in.IP)
		} else if in.Hostname != "" {
			all = append(all, in.Hostname)
		}
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ",")
}
