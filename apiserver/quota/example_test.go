package quota_test

import (
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/quota"
)

// A quota of one CPU has room for a pod that asks for half of it, and then for no other one.
func ExampleCharge() {
	one := corev1.ResourceList{corev1.ResourceRequestsCPU: resource.MustParse("1")}
	q := &corev1.ResourceQuota{Name: "team", Spec: corev1.ResourceQuotaSpec{Hard: one}}
	q.Status = corev1.ResourceQuotaStatus{Hard: one, Used: corev1.ResourceList{corev1.ResourceRequestsCPU: resource.MustParse("300m")}}
	pod := kind.Pod.New()
	pod.Spec.Containers = []corev1.Container{{Name: "web", Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("500m")}}}}

	status, err := quota.Charge(q, kind.Pod.Kind(), pod, nil, time.Now())
	used := status.Used[corev1.ResourceRequestsCPU]
	fmt.Println(used.String(), err)
	q.Status = *status
	_, err = quota.Charge(q, kind.Pod.Kind(), pod, nil, time.Now())
	fmt.Println(err)
	// Output:
	// 800m <nil>
	// exceeded quota: team, requested: requests.cpu=500m, used: requests.cpu=800m, limited: requests.cpu=1
}
