package builtin

import (
	"crypto/tls"
	"encoding/json"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

func secrets() behaviour[*corev1.Secret] {
	return behaviour[*corev1.Secret]{
		defaults: defaultSecret,
		prepare: func(s, old *corev1.Secret) {
			if old != nil {
				set(&s.Type, old.Type)
			}
		},
		validate: validateSecret,
		warnings: func(s, _ *corev1.Secret) []string {
			if s.Type != corev1.SecretTypeTLS {
				return nil
			}
			if _, err := tls.X509KeyPair(s.Data[corev1.TLSCertKey], s.Data[corev1.TLSPrivateKeyKey]); err != nil {
				return []string{err.Error()}
			}
			return nil
		},
		fields: map[string]func(*corev1.Secret) string{"type": func(s *corev1.Secret) string { return string(s.Type) }},
		columns: []kind.Column{
			nameColumn(),
			column("Type", "What the data is meant for", func(s *corev1.Secret, _ time.Time) any { return string(s.Type) }),
			column("Data", "How many keys it has", func(s *corev1.Secret, _ time.Time) any { return int64(len(s.Data)) }),
			ageColumn(),
		},
	}
}

// defaultSecret puts what was written as text where it belongs.
func defaultSecret(s *corev1.Secret) {
	set(&s.Type, corev1.SecretTypeOpaque)
	if len(s.StringData) > 0 && s.Data == nil {
		s.Data = make(map[string][]byte, len(s.StringData))
	}
	for key, value := range s.StringData {
		s.Data[key] = []byte(value)
	}
	s.StringData = nil
}

func validateSecret(s, old *corev1.Secret) field.ErrorList {
	var errs field.ErrorList
	data := field.NewPath("data")
	if old != nil {
		errs = append(errs, immutable(s.Type, old.Type, field.NewPath("type"))...)
		errs = append(errs, sealed(old.Immutable, s.Immutable, option{"data", changedData(s.Data, old.Data)})...)
	}
	size := 0
	for key, value := range sorted(s.Data) {
		errs = append(errs, checkName(key, data.Key(key), configKey)...)
		size += len(value)
	}
	if size > corev1.MaxSecretSize {
		errs = append(errs, field.TooLong(data, "", corev1.MaxSecretSize))
	}
	need := func(missing bool, keys ...string) {
		for _, key := range keys {
			if _, ok := s.Data[key]; !ok || missing {
				errs = append(errs, field.Required(data.Key(key), ""))
			}
		}
	}
	switch s.Type {
	case corev1.SecretTypeTLS:
		need(false, corev1.TLSCertKey, corev1.TLSPrivateKeyKey)
	case corev1.SecretTypeSSHAuth:
		need(len(s.Data[corev1.SSHAuthPrivateKey]) == 0, corev1.SSHAuthPrivateKey)
	case corev1.SecretTypeDockercfg, corev1.SecretTypeDockerConfigJson:
		key := corev1.DockerConfigKey
		if s.Type == corev1.SecretTypeDockerConfigJson {
			key = corev1.DockerConfigJsonKey
		}
		need(false, key)
		if raw, ok := s.Data[key]; ok && size <= corev1.MaxSecretSize {
			if err := json.Unmarshal(raw, &map[string]any{}); err != nil {
				errs = append(errs, field.Invalid(data.Key(key), "<secret contents redacted>", err.Error()))
			}
		}
	case corev1.SecretTypeBasicAuth:
		_, user := s.Data[corev1.BasicAuthUsernameKey]
		if _, password := s.Data[corev1.BasicAuthPasswordKey]; !user && !password {
			need(true, corev1.BasicAuthUsernameKey, corev1.BasicAuthPasswordKey)
		}
	case corev1.SecretTypeServiceAccountToken:
		if s.Annotations[corev1.ServiceAccountNameKey] == "" {
			errs = append(errs, field.Required(field.NewPath("metadata", "annotations").Key(corev1.ServiceAccountNameKey), ""))
		}
	}
	return errs
}

// sealed refuses changes of an object that was made immutable. parts says which of its fields have changed.
func sealed(was, is *bool, parts ...option) field.ErrorList {
	if !deref(was) {
		return nil
	}
	return refuse(append([]option{{"immutable", !deref(is)}}, parts...), "field is immutable when `immutable` is set", nil)
}
