package operators

import (
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// MigrationSpec describes a Job that runs again when its image or the data of its ConfigMap changes.
type MigrationSpec struct {
	Image         string `json:"image" pattern:"^\\S+$"`
	ConfigMapName string `json:"configMapName"`
}

type Migration = resource[MigrationSpec]

var migrations = define[MigrationSpec]("Migration")

const (
	updatesJob          = "immutable-job-template"
	generationPredicate = "configmap-changes-filtered"
)

func migrationOperator() operator {
	return operator{name: "migration", kind: migrations.Kind(), add: addMigrations, bugs: []bug{
		{updatesJob, "edit", "errors", "immutable", "backube/volsync/issues/291"},
		{generationPredicate, "edit", "history", "ConfigMap", "redhat-developer/service-binding-operator/issues/210"},
	}}
}

func addMigrations(p process) error {
	var where []controller.Predicate
	if p.has(generationPredicate) {
		where = append(where, controller.GenerationChanged) // a ConfigMap has no generation
	}
	return reconciler[MigrationSpec]{process: p, kind: migrations, sync: syncMigration}.watch(
		controller.Owns(kind.Job, migrations),
		controller.Watches(kind.ConfigMap, inNamespace[*corev1.ConfigMap](p, migrations), where...),
	)
}

func syncMigration(o *op, m *Migration) error {
	if len(validation.IsDNS1123Subdomain(m.Spec.ConfigMapName)) > 0 {
		return reject("spec.configMapName: %q is not a DNS subdomain", m.Spec.ConfigMapName)
	}
	config, err := get(o, kind.ConfigMap, m.Spec.ConfigMapName)
	if apierrors.IsNotFound(err) {
		return reject("spec.configMapName: %w", err)
	}
	if err != nil {
		return err
	}
	const annotation = group + "/checksum"
	checksum := hash(m.Spec, config.Data)
	j, err := ensure(o, kind.Job, o.name(), func(j *batchv1.Job) {
		if j.UID != "" && !o.has(updatesJob) {
			return
		}
		metav1.SetMetaDataAnnotation(&j.Spec.Template.ObjectMeta, annotation, checksum)
		j.Spec.Template.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
		source := &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: config.Name}}
		c := mainContainer(&j.Spec.Template.Spec)
		c.Image = m.Spec.Image
		c.EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: source}}
	})
	if err != nil {
		return err
	}
	if j.Spec.Template.Annotations[annotation] != checksum {
		return remove(o, kind.Job, j.Name) // the deletion triggers the reconcile that creates the next Job
	}
	o.ready = j.Status.Succeeded > 0
	return nil
}
