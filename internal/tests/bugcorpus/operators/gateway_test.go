package operators

import (
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// GatewaySpec describes a Service, and an Ingress if it is public.
type GatewaySpec struct {
	Port               int32             `json:"port" minimum:"1" maximum:"65535"`
	Public             bool              `json:"public,omitempty"`
	ServiceAnnotations map[string]string `json:"serviceAnnotations,omitempty"`
}

type Gateway = resource[GatewaySpec]

var gateways = define[GatewaySpec]("Gateway")

const (
	annotationsStay        = "annotation-cannot-be-removed"
	portOnlyAtCreation     = "port-cannot-be-changed"
	ingressStays           = "disabled-child-stays"
	staleURL               = "status-keeps-url"
	generationOnTransition = "observed-generation-only-on-transition"
	generationNeverSet     = "observed-generation-never-set"
	unconditionalUpdate    = "update-at-every-resync"
	dottedName             = "name-with-dot"
	labelsReplaced         = "child-loses-foreign-labels"
	finalizersReplaced     = "child-loses-foreign-finalizers"
	oldServiceStays        = "upgrade-leaves-renamed-child"
)

func gatewayOperator() operator {
	return operator{name: "gateway", kind: gateways.Kind(), add: addGateways, role: true, previous: true, bugs: []bug{
		{annotationsStay, "edit", "history", "metadata.annotations", "istio/istio/issues/35213"},
		{portOnlyAtCreation, "edit", "history", "spec.ports", "rook/rook/issues/2296"},
		{ingressStays, "edit", "history", "Ingress", "3scale/3scale-operator/pull/308"},
		{staleURL, "edit", "history", "status.url", "opendatahub-io/kserve/pull/1404"},
		{generationOnTransition, "edit", "generation", "observedGeneration", "k8ssandra/cass-operator/issues/657"},
		{generationNeverSet, "foreground", "generation", "observedGeneration", "wandb/operator/pull/242"},
		{unconditionalUpdate, "foreground", "no-op", "Service", "melancholictheory/wellcake/pull/32"},
		{dottedName, "name", "errors", "metadata.name", "kaito-project/kaito/issues/725"},
		{labelsReplaced, "foreign-label", "overwritten", "label", "pingcap/tidb-operator/issues/2946"},
		{finalizersReplaced, "foreign-finalizer", "overwritten", "finalizer", "tigera/operator/issues/3480"},
		{oldServiceStays, "upgrade", "orphaned", "front-svc", "infinispan/infinispan-operator/pull/1297"},
		{"role-lacks-delete", "edit", "rbac", "ingresses", "dominodatalab/distributed-compute-operator/pull/72"},
	}}
}

func addGateways(p process) error {
	r := reconciler[GatewaySpec]{process: p, kind: gateways, sync: syncGateway, resync: 5 * time.Minute}
	return r.watch(controller.Owns(kind.Service, gateways), controller.Owns(kind.Ingress, gateways))
}

func syncGateway(o *op, g *Gateway) error {
	if len(apivalidation.ValidateAnnotations(g.Spec.ServiceAnnotations, nil)) > 0 {
		return reject("spec.serviceAnnotations has an invalid annotation")
	}
	name, oldName := o.name()+"-http", o.name()+"-svc"
	if o.previous {
		name = oldName
	}
	service, err := ensure(o, kind.Service, name, func(s *corev1.Service) {
		setServiceMetadata(o, g, &s.ObjectMeta)
		s.Spec.Selector = o.selector("website")
		if len(s.Spec.Ports) == 0 || !o.has(portOnlyAtCreation) {
			port := corev1.ServicePort{Name: "http", Protocol: corev1.ProtocolTCP, Port: g.Spec.Port, TargetPort: intstr.FromInt32(8080)}
			s.Spec.Ports = []corev1.ServicePort{port}
		}
	})
	if err == nil && o.has(unconditionalUpdate) {
		_, err = client.For(o.m.Client(), kind.Service).Update(o.ctx, kind.Service.Copy(service))
	}
	if err != nil {
		return err
	}
	if err := syncIngress(o, g, name); err != nil {
		return err
	}
	o.ready = true
	if o.previous || o.has(oldServiceStays) {
		return nil
	}
	return remove(o, kind.Service, oldName)
}

// setServiceMetadata records which annotations come from the spec, so that it can remove them and keep those of other clients.
func setServiceMetadata(o *op, g *Gateway, m *metav1.ObjectMeta) {
	const managedKeys = group + "/managed-annotations"
	if o.has(labelsReplaced) {
		m.Labels = nil
	}
	if o.has(finalizersReplaced) {
		m.Finalizers = nil
	}
	if !o.has(annotationsStay) {
		for key := range strings.SplitSeq(m.Annotations[managedKeys], ",") {
			delete(m.Annotations, key)
		}
	}
	metav1.SetMetaDataLabel(m, managedByLabel, "gateway-operator")
	m.Annotations = labels.Merge(m.Annotations, g.Spec.ServiceAnnotations)
	m.Annotations[managedKeys] = strings.Join(slices.Sorted(maps.Keys(g.Spec.ServiceAnnotations)), ",")
}

func syncIngress(o *op, g *Gateway, service string) error {
	if !g.Spec.Public {
		if o.has(ingressStays) {
			return nil
		}
		return remove(o, kind.Ingress, o.name())
	}
	host := o.name() + "." + g.Namespace + ".example.com"
	o.url = "http://" + host
	_, err := ensure(o, kind.Ingress, o.name(), func(i *networkingv1.Ingress) {
		backend := &networkingv1.IngressServiceBackend{Name: service, Port: networkingv1.ServiceBackendPort{Name: "http"}}
		i.Spec.DefaultBackend = &networkingv1.IngressBackend{Service: backend}
		i.Spec.Rules = []networkingv1.IngressRule{{Host: host}}
	})
	return err
}
