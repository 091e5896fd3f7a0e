package builtin_test

import (
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestEmbeddedValuesHaveTheLimitsOfABody(t *testing.T) {
	const (
		pod        = `apiVersion: v1, kind: Pod, spec: {containers: [{name: c, image: i}]}`
		node       = `apiVersion: v1, kind: Node`
		autoscaler = `apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, ` +
			`spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}`
		tooMany, exponent = "at most 32768 are accepted", "must be between -1000 and 1000"
	)
	list := "[" + strings.Repeat("{},", 32_768) + "{}]"
	for _, tt := range []struct{ object, key, value, want string }{
		{pod, "scheduler.alpha.kubernetes.io/tolerations", list, tooMany},
		{node, "scheduler.alpha.kubernetes.io/taints", list, tooMany},
		{node, "scheduler.alpha.kubernetes.io/preferAvoidPods", `{"preferAvoidPods":` + list + `}`, tooMany},
		{autoscaler, "autoscaling.alpha.kubernetes.io/metrics", list, tooMany},
		{autoscaler, "autoscaling.alpha.kubernetes.io/metrics", `[{"Pods":{"targetAverageValue":"1e-1001"}}]`, exponent},
		{autoscaler, "autoscaling.alpha.kubernetes.io/behavior", `{"ScaleUp":{"Tolerance":"1e-1001"}}`, exponent},
		{`apiVersion: apps/v1, kind: ControllerRevision, data: {spec: {template: {spec: {overhead: {cpu: "1e-1001"}}}}}`, "a", "", exponent},
	} {
		_, _, errs := created(t, fmt.Sprintf("---\n{%s, metadata: {name: a, annotations: {%s: %q}}}", tt.object, tt.key, tt.value))
		require.Equal(t, 1, len(errs), tt.key)
		require.ErrorContains(t, errs[0], tt.want)
		require.NotContains(t, errs[0].Error(), "Internal error")
	}
}

// The size is 1, but in a form whose cost a request chooses.
func TestHugePageSizeHasTheLimitsOfAQuantity(t *testing.T) {
	size := "0." + strings.Repeat("0", 1000) + "1e1001"
	_, _, errs := created(t, "---\n{apiVersion: v1, kind: Pod, metadata: {name: a}, "+
		"spec: {containers: [{name: c, image: i, resources: {limits: {cpu: 1, ? hugepages-"+size+": 1}}}]}}")
	require.ErrorContains(t, errs.ToAggregate(), "is not positive integer multiple")
}

func TestOversizedSecretIsNotDecoded(t *testing.T) {
	k, obj := object(t, "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ntype: kubernetes.io/dockercfg")
	obj.(*corev1.Secret).Data = map[string][]byte{corev1.DockerConfigKey: make([]byte, corev1.MaxSecretSize+1)}
	contains(t, pass(k, obj, nil), []string{"data: Too long"})
}

func TestLengthOfSchedules(t *testing.T) {
	k, obj, errs := created(t, "---\n{apiVersion: batch/v1, kind: CronJob, metadata: {name: a}, spec: {schedule: '* * * * *"+
		strings.Repeat(" ", 1015)+"', jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}}")
	require.Empty(t, errs)
	long := obj.(*batchv1.CronJob).DeepCopy()
	long.Spec.Schedule += " "
	contains(t, pass(k, long, nil), []string{"spec.schedule: Too long: may not be more than 1024 bytes"})
	contains(t, pass(k, long, obj), []string{"spec.schedule: Too long"})

	suspended := long.DeepCopy()
	suspended.Spec.Suspend = new(true)
	require.Empty(t, pass(k, suspended, long), "a stored schedule stays valid")
}

func TestLengthOfRequestedRSAKeys(t *testing.T) {
	type content struct {
		Version    int
		Subject    pkix.RDNSequence
		Key        asn1.RawValue
		Attributes []asn1.RawValue `asn1:"tag:0"`
	}
	type request struct {
		Content   content
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}
	sha256WithRSA := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 11}, Parameters: asn1.NullRawValue}
	for bits, want := range map[int]string{16384: "verification error", 16385: "the RSA key has 16385 bits"} {
		key, err := x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBit(big.NewInt(1), bits-1, 1), E: 3})
		require.NoError(t, err)
		der, err := asn1.Marshal(request{Content: content{Key: asn1.RawValue{FullBytes: key}}, Algorithm: sha256WithRSA})
		require.NoError(t, err)
		k, obj := object(t, "apiVersion: certificates.k8s.io/v1\nkind: CertificateSigningRequest\nmetadata: {name: a}")
		spec := &obj.(*certificatesv1.CertificateSigningRequest).Spec
		spec.Request = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
		require.ErrorContains(t, pass(k, obj, nil).ToAggregate(), want)
	}
}

func TestLimitRangeReportsFewContainers(t *testing.T) {
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: slices.Repeat([]corev1.Container{{}}, 100)}}
	for i := range pod.Spec.Containers {
		pod.Spec.Containers[i].Resources.Limits = amounts("cpu", fmt.Sprint(i+2))
	}
	plugin := builtin.LimitRanges(ranges{limits: []corev1.LimitRangeItem{{Type: corev1.LimitTypeContainer, Max: amounts("cpu", "1")}}})
	err := plugin.Validate(t.Context(), &admission.Request{Verb: client.Create, Kind: kind.Pod.Kind(), Object: pod})
	require.Error(t, err)
	require.Equal(t, 64, strings.Count(err.Error(), "maximum cpu usage"))
}
