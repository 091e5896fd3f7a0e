package builtin

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func configMaps() behaviour[*corev1.ConfigMap] {
	return behaviour[*corev1.ConfigMap]{
		validate: validateConfigMap,
		columns: []kind.Column{
			nameColumn(),
			column("Data", "How many keys it has", func(c *corev1.ConfigMap, _ time.Time) any { return int64(len(c.Data) + len(c.BinaryData)) }),
			ageColumn(),
		},
	}
}

func validateConfigMap(c, old *corev1.ConfigMap) field.ErrorList {
	var errs field.ErrorList
	if old != nil {
		errs = sealed(old.Immutable, c.Immutable, option{"data", !same(c.Data, old.Data)}, option{"binaryData", changedData(c.BinaryData, old.BinaryData)})
	}
	size := 0
	for key, value := range sorted(c.Data) {
		at := field.NewPath("data").Key(key)
		errs = append(errs, checkName(key, at, configKey)...)
		if _, ok := c.BinaryData[key]; ok {
			errs = append(errs, field.Invalid(at, key, "duplicate of key present in binaryData"))
		}
		size += len(value)
	}
	for key, value := range sorted(c.BinaryData) {
		errs = append(errs, checkName(key, field.NewPath("binaryData").Key(key), configKey)...)
		size += len(value)
	}
	if size > corev1.MaxSecretSize {
		errs = append(errs, field.TooLong(field.NewPath(""), "", corev1.MaxSecretSize))
	}
	return errs
}

// changedData compares the binary data of an immutable object. As in kube-apiserver, an empty map is a change from none,
// and null is a change from an empty value.
func changedData(now, old map[string][]byte) bool {
	for key, value := range now {
		if value == nil && old[key] != nil {
			return true
		}
	}
	return !same(now, old) || now != nil && old == nil
}

func configKey(key string) []string { return validation.IsConfigMapKey(key) }
