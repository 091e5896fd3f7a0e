package crd

import (
	"crypto/x509"
	"encoding/pem"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/hook"
)

func validateConversion(d, old *CustomResourceDefinition) (errs field.ErrorList) {
	c := d.Spec.Conversion
	if c == nil {
		return nil
	}
	at := specPath.Child("conversion")
	errs = oneOf(at.Child("strategy"), c.Strategy, NoneConverter, WebhookConverter)
	if d.Spec.PreserveUnknownFields && c.Strategy != NoneConverter {
		errs = append(errs, field.Invalid(at.Child("strategy"), c.Strategy, "must be None if spec.preserveUnknownFields is true"))
	}
	if c.Strategy != WebhookConverter {
		if c.Webhook != nil && c.Webhook.ClientConfig != nil {
			errs = append(errs, field.Forbidden(at.Child("webhookClientConfig"), "should not be set when strategy is not set to Webhook"))
		}
		if c.Webhook != nil && len(c.Webhook.ConversionReviewVersions) > 0 {
			errs = append(errs, field.Forbidden(at.Child("conversionReviewVersions"), "should not be set when strategy is not set to Webhook"))
		}
		return errs
	}
	client := at.Child("webhookClientConfig")
	if c.Webhook == nil || c.Webhook.ClientConfig == nil {
		errs = append(errs, field.Required(client, "required when strategy is set to Webhook"))
	} else {
		cc := c.Webhook.ClientConfig
		switch {
		case (cc.URL == nil) == (cc.Service == nil):
			errs = append(errs, field.Required(client, "exactly one of url or service is required"))
		case cc.URL != nil:
			errs = append(errs, hook.CheckURL(*cc.URL, client.Child("url"))...)
		default:
			errs = append(errs, hook.CheckService(cc.Service.Namespace, cc.Service.Name, cc.Service.Path, cc.Service.Port, client.Child("service"))...)
		}
		if len(cc.CABundle) > 0 && old != nil && isTrue(old, Established) && !validBundle(cc.CABundle) && !oldBundleInvalid(old) {
			errs = append(errs, field.Invalid(client.Child("caBundle"), cc.CABundle, "unable to load root certificates: unable to parse bytes as PEM block"))
		}
	}
	var versions []string
	if c.Webhook != nil {
		versions = c.Webhook.ConversionReviewVersions
	}
	return append(errs, validateReviewVersions(versions, at.Child("conversionReviewVersions"))...)
}

func validateReviewVersions(versions []string, at *field.Path) (errs field.ErrorList) {
	if len(versions) == 0 {
		return field.ErrorList{field.Required(at, "")}
	}
	known := false
	for i, v := range versions {
		if slices.Contains(versions[:i], v) {
			errs = append(errs, field.Invalid(at.Index(i), v, "duplicate version"))
			continue
		}
		for _, msg := range validation.IsDNS1035Label(v) {
			errs = append(errs, field.Invalid(at.Index(i), v, msg))
		}
		known = known || v == "v1" || v == "v1beta1"
	}
	if !known {
		errs = append(errs, field.Invalid(at, versions, "must include at least one of v1, v1beta1"))
	}
	return errs
}

func validBundle(bundle []byte) bool {
	for rest := bundle; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return false
		}
		if _, err := x509.ParseCertificate(block.Bytes); block.Type == "CERTIFICATE" && err == nil {
			return true
		}
	}
}

func oldBundleInvalid(old *CustomResourceDefinition) bool {
	c := old.Spec.Conversion
	return c != nil && c.Webhook != nil && c.Webhook.ClientConfig != nil && len(c.Webhook.ClientConfig.CABundle) > 0 && !validBundle(c.Webhook.ClientConfig.CABundle)
}
