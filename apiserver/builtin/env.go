package builtin

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

func validateEnv(env []corev1.EnvVar, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for i := range env {
		e, here := &env[i], at.Index(i)
		errs = append(errs, needName(e.Name, here.Child("name"), validation.IsRelaxedEnvVarName)...)
		if e.ValueFrom != nil {
			errs = append(errs, validateEnvSource(e, here.Child("valueFrom"))...)
		}
	}
	return errs
}

func validateEnvSource(e *corev1.EnvVar, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	from, count := e.ValueFrom, 0
	if r := from.FieldRef; r != nil {
		count++
		errs = append(errs, validateFieldRef(r, at.Child("fieldRef"), "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.serviceAccountName",
			"status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs")...)
	}
	if r := from.ResourceFieldRef; r != nil {
		count++
		errs = append(errs, validateResourceFieldRef(r, false, at.Child("resourceFieldRef"))...)
	}
	if r := from.ConfigMapKeyRef; r != nil {
		count++
		errs = append(errs, validateKeyRef(r.Name, r.Key, at.Child("configMapKeyRef"))...)
	}
	if r := from.SecretKeyRef; r != nil {
		count++
		errs = append(errs, validateKeyRef(r.Name, r.Key, at.Child("secretKeyRef"))...)
	}
	if r := from.FileKeyRef; r != nil {
		count++
		here := at.Child("fileKeyRef")
		errs = append(errs, needName(r.Key, here.Child("key"), validation.IsRelaxedEnvVarName)...)
		errs = append(errs, needName(r.VolumeName, here.Child("volumeName"), dnsLabel)...)
		errs = append(errs, needs(here, "path", r.Path)...)
		errs = append(errs, noDots(r.Path, here.Child("path"))...)
	}
	switch {
	case count == 0:
		errs = append(errs, field.Invalid(at, "", "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"))
	case e.Value != "":
		errs = append(errs, field.Invalid(at, "", "may not be specified when `value` is not empty"))
	case count > 1:
		errs = append(errs, field.Invalid(at, "", "may not have more than one field specified at a time"))
	}
	return errs
}

// podFields are the paths that a pod may name of itself; which of them have a value where, is for the caller to say.
// Source: Kubernetes documentation, Downward API.
func podField(path string) bool {
	switch path {
	case "metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName", "spec.host", "spec.restartPolicy",
		"spec.serviceAccountName", "spec.schedulerName", "status.phase", "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs":
		return true
	}
	return false
}

func validateFieldRef(r *corev1.ObjectFieldSelector, at *field.Path, known ...string) field.ErrorList {
	if r.APIVersion == "" || r.FieldPath == "" {
		return needs(at, "apiVersion", r.APIVersion, "fieldPath", r.FieldPath)[:1]
	}
	bad := func(why string) field.ErrorList {
		return field.ErrorList{field.Invalid(at.Child("fieldPath"), r.FieldPath, "error converting fieldPath: "+why)}
	}
	if r.APIVersion != "v1" {
		return bad("unsupported pod version: " + r.APIVersion)
	}
	if path, key, ok := strings.Cut(strings.TrimSuffix(r.FieldPath, "']"), "['"); ok && path != "" && strings.HasSuffix(r.FieldPath, "']") {
		switch path {
		case "metadata.annotations":
			return checkName(strings.ToLower(key), at, validation.IsQualifiedName)
		case "metadata.labels":
			return checkName(key, at, validation.IsQualifiedName)
		}
		return bad("field label does not support subscript: " + r.FieldPath)
	}
	if !podField(r.FieldPath) {
		return bad("field label not supported: " + r.FieldPath)
	}
	if r.FieldPath == "spec.host" { // its name in v1beta days
		return supported("spec.nodeName", at.Child("fieldPath"), known...)
	}
	return supported(r.FieldPath, at.Child("fieldPath"), known...)
}

// validateResourceFieldRef checks a reference to what a container requests or may use. One in a volume has to say which container.
func validateResourceFieldRef(r *corev1.ResourceFieldSelector, volume bool, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	pages := strings.HasPrefix(r.Resource, "requests.hugepages-") || strings.HasPrefix(r.Resource, "limits.hugepages-")
	switch {
	case volume && r.ContainerName == "":
		errs = needs(at, "containerName", "")
	case r.Resource == "":
		errs = needs(at, "resource", "")
	case !pages:
		errs = supported(r.Resource, at.Child("resource"), "limits.cpu", "limits.ephemeral-storage", "limits.memory", "requests.cpu", "requests.ephemeral-storage", "requests.memory")
	}
	if r.Divisor.IsZero() {
		return errs
	}
	const sizes = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei"
	of, allowed := "", sizes
	switch list, name, _ := strings.Cut(r.Resource, "."); {
	case list != "limits" && list != "requests":
	case pages:
		of = "hugepages"
	case name == "cpu":
		of, allowed = "cpu", "1m and 1"
	case name == "memory":
		of = "memory"
	case name == "ephemeral-storage":
		of = "local ephemeral storage"
	}
	unit := quantityText(r.Divisor)
	if of != "" && !strings.Contains(", "+strings.ReplaceAll(allowed, " and ", ", ")+",", ", "+unit+",") {
		errs = append(errs, field.Invalid(at.Child("divisor"), r.Resource, "only divisor's values "+allowed+" are supported with the "+of+" resource"))
	}
	return errs
}

func validateKeyRef(name, key string, at *field.Path) field.ErrorList {
	return append(checkName(name, at.Child("name"), dnsSubdomain), needName(key, at.Child("key"), configKey)...)
}

func validateEnvFrom(sources []corev1.EnvFromSource, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for i, s := range sources {
		here := at.Index(i)
		errs = append(errs, mayName(s.Prefix, here.Child("prefix"), validation.IsRelaxedEnvVarName)...)
		if s.ConfigMapRef != nil {
			errs = append(errs, needName(s.ConfigMapRef.Name, here.Child("configMapRef", "name"), dnsPrefix)...)
		}
		if s.SecretRef != nil {
			errs = append(errs, needName(s.SecretRef.Name, here.Child("secretRef", "name"), dnsPrefix)...)
		}
		switch {
		case s.ConfigMapRef == nil && s.SecretRef == nil:
			errs = append(errs, field.Invalid(at, "", "must specify one of: `configMapRef` or `secretRef`"))
		case s.ConfigMapRef != nil && s.SecretRef != nil:
			errs = append(errs, field.Invalid(at, "", "may not have more than one field specified at a time"))
		}
	}
	return errs
}

// fileReferences checks that variables from files name volumes that such files can be in.
func (s *podScope) fileReferences(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	visitContainers(s.spec, at, func(c *corev1.Container, at *field.Path) {
		for i, e := range c.Env {
			if e.ValueFrom == nil || e.ValueFrom.FileKeyRef == nil {
				continue
			}
			name, here := e.ValueFrom.FileKeyRef.VolumeName, at.Child("env").Index(i).Child("valueFrom", "fileKeyRef", "volumeName")
			var volume *corev1.Volume
			for j := range s.spec.Volumes {
				if s.spec.Volumes[j].Name == name {
					volume = &s.spec.Volumes[j]
				}
			}
			switch {
			case volume == nil:
				errs = append(errs, field.NotFound(here, name))
			case volume.EmptyDir == nil:
				errs = append(errs, field.Invalid(here, name, "referenced volume must be of type emptyDir"))
			}
		}
	})
	return errs
}

// visitContainers calls f for init containers, containers and ephemeral containers, in this order.
func visitContainers(s *corev1.PodSpec, at *field.Path, f func(c *corev1.Container, at *field.Path)) {
	for i := range s.InitContainers {
		f(&s.InitContainers[i], at.Child("initContainers").Index(i))
	}
	for i := range s.Containers {
		f(&s.Containers[i], at.Child("containers").Index(i))
	}
	for i := range s.EphemeralContainers {
		f((*corev1.Container)(&s.EphemeralContainers[i].EphemeralContainerCommon), at.Child("ephemeralContainers").Index(i))
	}
}

// dnsPrefix is a DNS subdomain that may end in a hyphen.
func dnsPrefix(name string) []string { return apivalidation.NameIsDNSSubdomain(name, true) }
