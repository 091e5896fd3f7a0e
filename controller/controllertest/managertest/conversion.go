package managertest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

const (
	convertPath  = "/convert"             // where controller-runtime serves conversions
	optionalPath = "/managertest/convert" // where offerConversion sends them
)

// offerConversion returns a CRD with a conversion webhook if it has several versions and does not say how they are converted, because
// kubebuilder adds that with a patch. An exploration compiles the schemas of such a CRD again for each run, so it passes
// onlyIfSchemasDiffer.
func offerConversion(crd *unstructured.Unstructured, onlyIfSchemasDiffer bool) *unstructured.Unstructured {
	spec, _ := crd.Object["spec"].(map[string]any)
	versions, _ := spec["versions"].([]any)
	if len(versions) < 2 || spec["conversion"] != nil {
		return crd
	}
	schemaOf := func(item any) any {
		version, _ := item.(map[string]any)
		return version["schema"]
	}
	differs := func(version any) bool { return !reflect.DeepEqual(schemaOf(version), schemaOf(versions[0])) }
	if onlyIfSchemasDiffer && !slices.ContainsFunc(versions, differs) {
		return crd
	}

	out := &unstructured.Unstructured{Object: maps.Clone(crd.Object)}
	spec = maps.Clone(spec)
	spec["conversion"] = map[string]any{"strategy": "Webhook", "webhook": map[string]any{
		"conversionReviewVersions": []any{"v1"}, "clientConfig": map[string]any{"url": "https://" + webhookHost + optionalPath},
	}}
	out.Object["spec"] = spec
	return out
}

// conversionReview has the fields of a ConversionReview of apiextensions.k8s.io/v1.
type conversionReview struct {
	metav1.TypeMeta `json:",inline"`
	Request         *conversionRequest  `json:"request,omitempty"`
	Response        *conversionResponse `json:"response,omitempty"`
}

type conversionRequest struct {
	UID               string                       `json:"uid"`
	DesiredAPIVersion string                       `json:"desiredAPIVersion"`
	Objects           []*unstructured.Unstructured `json:"objects"`
}

type conversionResponse struct {
	UID              string                       `json:"uid"`
	ConvertedObjects []*unstructured.Unstructured `json:"convertedObjects"`
	Result           metav1.Status                `json:"result"`
}

// notConvertible matches controller-runtime's responses for a kind that its scheme lacks, or whose types have no conversion methods.
// envtest leaves such a kind without a webhook, but only the manager has the scheme here.
var notConvertible = regexp.MustCompile(`is not convertible to|no kind .* is registered for version`)

// withOptionalConversion serves optionalPath with the handler of next at convertPath. If that does not know the kind, it changes only
// apiVersion, as the strategy None does, and logs that once.
func withOptionalConversion(t testing.TB, next http.Handler) http.Handler {
	var logged syncmap.Map
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != optionalPath {
			next.ServeHTTP(w, r)
			return
		}
		var review, reply conversionReview
		body, err := io.ReadAll(r.Body)
		if err != nil || json.Unmarshal(body, &review) != nil || review.Request == nil {
			http.Error(w, "want a ConversionReview", http.StatusBadRequest)
			return
		}

		forwarded, recorded := r.Clone(r.Context()), httptest.NewRecorder()
		forwarded.URL.Path, forwarded.Body = convertPath, io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(recorded, forwarded)
		_ = json.Unmarshal(recorded.Body.Bytes(), &reply) // the API server reports a malformed reply
		hasResult := reply.Response != nil && reply.Response.Result.Status != ""
		caught := !hasResult && !strings.HasSuffix(forwarded.Pattern, convertPath) // for example, by an admission webhook at /
		var reason string
		switch {
		case recorded.Code == http.StatusNotFound || caught:
			reason = "no webhook is registered at " + convertPath
		case reply.Response != nil && notConvertible.MatchString(reply.Response.Result.Message):
			reason = reply.Response.Result.Message
		default:
			maps.Copy(w.Header(), recorded.Header())
			w.WriteHeader(recorded.Code)
			_, _ = recorded.Body.WriteTo(w)
			return
		}

		request := review.Request
		for _, obj := range request.Objects {
			kind := obj.GroupVersionKind().GroupKind()
			if _, again := logged.LoadOrStore(kind, true); !again {
				const text = "managertest: %s is not converted between its versions, only apiVersion changes: %s"
				explore.Remark(t, fmt.Sprintf(text, kind, reason))
			}
			obj.SetAPIVersion(request.DesiredAPIVersion)
		}
		response := &conversionResponse{UID: request.UID, ConvertedObjects: request.Objects}
		response.Result.Status = metav1.StatusSuccess
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(conversionReview{TypeMeta: review.TypeMeta, Response: response})
	})
}
