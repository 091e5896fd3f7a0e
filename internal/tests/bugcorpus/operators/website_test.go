package operators

import (
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// WebsiteSpec describes a Deployment whose pods restart when their Secret changes.
type WebsiteSpec struct {
	Image      string            `json:"image" pattern:"^\\S+$"`
	Replicas   *int32            `json:"replicas,omitempty" minimum:"0" maximum:"5"`
	Env        map[string]string `json:"env,omitempty"`
	PodLabels  map[string]string `json:"podLabels,omitempty"`
	SecretName string            `json:"secretName,omitempty"`
}

type Website = resource[WebsiteSpec]

var websites = define[WebsiteSpec]("Website")

const (
	swallowedError    = "rollout-after-swallowed-error"
	mapOrder          = "rollout-from-map-order"
	replicasInHash    = "rollout-on-scaling"
	secretVersion     = "rollout-on-secret-metadata"
	templateDefaults  = "update-fights-template-defaults"
	deletedOwner      = "children-of-deleted-owner"
	labelsInSelector  = "pod-labels-in-selector"
	collidingLabels   = "pod-labels-override-selector"
	nilReplicas       = "nil-optional-field"
	zeroReplicas      = "zero-replicas-ignored"
	secretNotWatched  = "secret-not-watched"
	readyWithoutPods  = "ready-with-unready-pods"
	waitsForPods      = "unready-pods-block-changes"
	selectorChanged   = "upgrade-changes-selector"
	versionInTemplate = "upgrade-restarts-pods"
)

func websiteOperator() operator {
	return operator{name: "website", kind: websites.Kind(), add: addWebsites, previous: true, bugs: []bug{
		{swallowedError, "error", "rollout", "template", ""},
		{mapOrder, "edit", "rollout", "Deployment", "stacklok/toolhive/pull/5064"},
		{replicasInHash, "edit", "rollout", "template", "timoha/hbase-k8s-operator/pull/10"},
		{secretVersion, "foreign-label", "rollout", "template", "elastic/cloud-on-k8s/issues/7842"},
		{templateDefaults, "foreground", "no-op", "Deployment", "kubeflow/kubeflow/pull/6474"},
		{deletedOwner, "foreground", "recreated", "Deployment", "ClickHouse/clickhouse-operator/pull/309"},
		{labelsInSelector, "edit", "errors", "selector", "datainfrahq/druid-operator/issues/244"},
		{collidingLabels, "edit", "errors", "selector", "datastax/kaap/issues/153"},
		{nilReplicas, "edit", "panic", "nil pointer", "kubevirt/vm-import-operator/issues/67"},
		{zeroReplicas, "edit", "history", "spec.replicas", "SeldonIO/seldon-core/pull/6557"},
		{secretNotWatched, "order", "history", "Secret", "grafana/agent/issues/655"},
		{readyWithoutPods, "pod-unready", "readiness", "Ready", "minio/operator/issues/262"},
		{waitsForPods, "never-ready", "history", "wrong image", "humio/humio-operator/issues/210"},
		{selectorChanged, "upgrade", "errors", "selector", "kubevirt/hostpath-provisioner-operator/pull/115"},
		{versionInTemplate, "upgrade", "rollout", "template", "vertica/vertica-kubernetes/pull/234"},
	}}
}

func addWebsites(p process) error {
	sources := []controller.Source{controller.Owns(kind.Deployment, websites)}
	if !p.has(secretNotWatched) {
		sources = append(sources, controller.Watches(kind.Secret, inNamespace[*corev1.Secret](p, websites)))
	}
	return reconciler[WebsiteSpec]{process: p, kind: websites, sync: syncWebsite}.watch(sources...)
}

func syncWebsite(o *op, w *Website) error {
	if err := w.Spec.check(); err != nil {
		return err
	}
	replicas := int32(1)
	if w.Spec.Replicas != nil || o.has(nilReplicas) {
		replicas = *w.Spec.Replicas
	}
	checksum, err := secretChecksum(o, w.Spec.SecretName)
	if err != nil {
		return err
	}
	if o.has(replicasInHash) {
		checksum = hash(checksum, replicas)
	}
	d, err := ensure(o, kind.Deployment, o.name(), func(d *appsv1.Deployment) {
		if o.has(waitsForPods) && d.Status.ReadyReplicas < d.Status.Replicas {
			return
		}
		if replicas != 0 || !o.has(zeroReplicas) {
			d.Spec.Replicas = &replicas
		}
		metav1.SetMetaDataAnnotation(&d.Spec.Template.ObjectMeta, group+"/checksum", checksum)
		setWebsiteLabels(o, w, d)
		setWebsiteContainer(o, w, &d.Spec.Template.Spec)
	})
	if err != nil {
		return err
	}
	updated := d.Status.ObservedGeneration == d.Generation && d.Status.UpdatedReplicas == d.Status.Replicas
	o.ready = (updated && d.Status.ReadyReplicas == *d.Spec.Replicas) || o.has(readyWithoutPods)
	return nil
}

func (s WebsiteSpec) check() error {
	if s.SecretName != "" && len(validation.IsDNS1123Subdomain(s.SecretName)) > 0 {
		return reject("spec.secretName: %q is not a DNS subdomain", s.SecretName)
	}
	for name := range s.Env {
		if len(validation.IsEnvVarName(name)) > 0 {
			return reject("spec.env has an invalid variable name")
		}
	}
	if len(metavalidation.ValidateLabels(s.PodLabels, nil)) > 0 {
		return reject("spec.podLabels has an invalid label")
	}
	return nil
}

func secretChecksum(o *op, name string) (string, error) {
	if name == "" {
		return "none", nil
	}
	secret, err := get(o, kind.Secret, name)
	switch {
	case apierrors.IsNotFound(err):
		return "", reject("spec.secretName: %w", err)
	case err != nil && o.has(swallowedError):
		return "none", nil
	case err != nil:
		return "", err
	case o.has(secretVersion):
		return hash(secret.ResourceVersion), nil
	}
	return hash(secret.Data), nil
}

func setWebsiteLabels(o *op, w *Website, d *appsv1.Deployment) {
	version := "2"
	if o.previous {
		version = "1"
	}
	selector := o.selector("website")
	own := labels.Merge(selector, labels.Set{managedByLabel: "website-operator"})
	podLabels := labels.Merge(w.Spec.PodLabels, own)
	switch {
	case o.has(collidingLabels):
		podLabels = labels.Merge(own, w.Spec.PodLabels)
	case o.has(labelsInSelector):
		selector = podLabels
	case o.has(selectorChanged) && !o.previous:
		selector = own
	case o.has(versionInTemplate):
		podLabels[versionLabel] = version
	}
	metav1.SetMetaDataLabel(&d.ObjectMeta, versionLabel, version)
	d.Spec.Selector = &metav1.LabelSelector{MatchLabels: selector}
	d.Spec.Template.Labels = podLabels
}

func setWebsiteContainer(o *op, w *Website, spec *corev1.PodSpec) {
	if o.has(templateDefaults) {
		*spec = corev1.PodSpec{}
	}
	c := mainContainer(spec)
	c.Image = w.Spec.Image
	c.ImagePullPolicy = corev1.PullIfNotPresent // the default would depend on the tag of the first image
	c.Env, c.EnvFrom = nil, nil
	names := slices.Collect(maps.Keys(w.Spec.Env))
	if !o.has(mapOrder) {
		slices.Sort(names)
	}
	for _, name := range names {
		c.Env = append(c.Env, corev1.EnvVar{Name: name, Value: w.Spec.Env[name]})
	}
	if w.Spec.SecretName != "" {
		secret := corev1.LocalObjectReference{Name: w.Spec.SecretName}
		c.EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: secret}}}
	}
}
