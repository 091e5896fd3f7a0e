package gated

import (
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// disabled returns the rules of gates that are off. A gate that is off by default needs none if the built-in kinds drop
// its fields themselves.
func disabled() map[string][]rule {
	return map[string][]rule{
		"ClusterTrustBundleProjection":      {drop(func(p *corev1.VolumeProjection) { p.ClusterTrustBundle = nil })},
		"PodCertificateRequest":             {drop(func(p *corev1.VolumeProjection) { p.PodCertificate = nil })},
		"EnvFiles":                          {drop(func(s *corev1.EnvVarSource) { s.FileKeyRef = nil })},
		"MatchLabelKeysInPodTopologySpread": {drop(func(c *corev1.TopologySpreadConstraint) { c.MatchLabelKeys = nil })},
		"ResourceHealthStatus":              {drop(func(s *corev1.ContainerStatus) { s.AllocatedResourcesStatus = nil })},
		"ResourceHealthStatusMessage":       {drop(func(h *corev1.ResourceHealth) { h.Message = nil })},
		"ImageVolumeWithDigest":             {drop(func(s *corev1.VolumeMountStatus) { s.VolumeStatus = nil })},
		"KubeletInUserNamespace":            {drop(func(i *corev1.NodeSystemInfo) { i.RunningInUserNamespace = nil })},
		"PodLevelResources": {
			drop(func(s *corev1.PodSpec) { s.Resources = nil }),
			drop(func(s *corev1.PodStatus) { s.Resources, s.AllocatedResources = nil, nil }),
		},
		"ContainerRestartRules": {drop(func(s *corev1.PodSpec) {
			for i := range s.InitContainers {
				c := &s.InitContainers[i]
				if c.RestartPolicyRules = nil; c.RestartPolicy != nil && *c.RestartPolicy != corev1.ContainerRestartPolicyAlways {
					c.RestartPolicy = nil
				}
			}
			for i := range s.Containers {
				s.Containers[i].RestartPolicy, s.Containers[i].RestartPolicyRules = nil, nil
			}
		})},
		"RestartAllContainersOnContainerExits": {check(func(r *corev1.ContainerRestartRule, at *field.Path) field.ErrorList {
			if r.Action != corev1.ContainerRestartRuleActionRestartAllContainers {
				return nil
			}
			return oneOf(&r.Action, at.Child("action"), corev1.ContainerRestartRuleActionRestart)
		})},
		"PodDeletionCost": {allow[corev1.PodSpec](func(e *field.Error) bool { return strings.Contains(e.Field, corev1.PodDeletionCost) })},

		"MaxUnavailableStatefulSet": {defaults(func(s *appsv1.RollingUpdateStatefulSetStrategy) { s.MaxUnavailable = nil })},
		"VolumeLimitScaling": {
			defaults(func(s *storagev1.CSIDriverSpec) { s.PreventPodSchedulingIfMissing = nil }),
			allow[storagev1.CSIDriverSpec](func(e *field.Error) bool { return e.Field == "spec.preventPodSchedulingIfMissing" }),
		},
		"DeploymentReplicaSetTerminatingReplicas": {
			drop(func(s *appsv1.DeploymentStatus) { s.TerminatingReplicas = nil }),
			drop(func(s *appsv1.ReplicaSetStatus) { s.TerminatingReplicas = nil }),
		},
		"HPAScaleToZero": {
			check(func(s *autoscalingv1.HorizontalPodAutoscalerSpec, at *field.Path) field.ErrorList {
				return someReplicas(s.MinReplicas, at)
			}),
			check(func(s *autoscalingv2.HorizontalPodAutoscalerSpec, at *field.Path) field.ErrorList {
				return someReplicas(s.MinReplicas, at)
			}),
		},

		"GenericWorkload": {drop(func(s *corev1.PodSpec) { s.SchedulingGroup = nil })},
		"TopologyAwareWorkloadScheduling": {
			drop(func(s *schedulingv1beta1.PodGroupSpec) { s.SchedulingConstraints = nil }),
			drop(func(t *schedulingv1beta1.PodGroupTemplate) { t.SchedulingConstraints = nil }),
		},
		"DRAWorkloadResourceClaims": {
			drop(func(s *schedulingv1beta1.PodGroupSpec) { s.ResourceClaims = nil }),
			drop(func(s *schedulingv1beta1.PodGroupStatus) { s.ResourceClaimStatuses = nil }),
			drop(func(t *schedulingv1beta1.PodGroupTemplate) { t.ResourceClaims = nil }),
		},
		"PodGroupPreemptionPolicy": {
			drop(func(s *schedulingv1beta1.PodGroupSpec) { s.PreemptionPolicy = nil }),
			drop(func(t *schedulingv1beta1.PodGroupTemplate) { t.PreemptionPolicy = nil }),
		},
		"CompositePodGroup": {
			drop(func(s *schedulingv1beta1.PodGroupSpec) { s.ParentCompositePodGroupName = nil }),
			drop(func(s *schedulingv1beta1.WorkloadSpec) { s.CompositePodGroupTemplates = nil }),
		},

		"DRADeviceTaints": {
			drop(func(d *resourcev1.Device) { d.Taints = nil }),
			drop(func(r *resourcev1.ExactDeviceRequest) { r.Tolerations = nil }),
			drop(func(r *resourcev1.DeviceSubRequest) { r.Tolerations = nil }),
		},
		"DRAPartitionableDevices": {
			drop(func(s *resourcev1.ResourceSliceSpec) { s.SharedCounters, s.PerDeviceNodeSelection = nil, nil }),
			drop(func(d *resourcev1.Device) {
				d.ConsumesCounters, d.NodeName, d.NodeSelector, d.AllNodes = nil, nil, nil, nil
			}),
		},
		"DRADeviceBindingConditions": {
			drop(func(d *resourcev1.Device) {
				d.BindingConditions, d.BindingFailureConditions, d.BindsToNode = nil, nil, nil
			}),
			drop(func(r *resourcev1.DeviceRequestAllocationResult) {
				r.BindingConditions, r.BindingFailureConditions = nil, nil
			}),
		},
		"DRAConsumableCapacity": {
			drop(func(d *resourcev1.Device) { d.AllowMultipleAllocations = nil }),
			drop(func(c *resourcev1.DeviceCapacity) { c.RequestPolicy = nil }),
			drop(func(c *resourcev1.DeviceConstraint) { c.DistinctAttribute = nil }),
			drop(func(r *resourcev1.ExactDeviceRequest) { r.Capacity = nil }),
			drop(func(r *resourcev1.DeviceSubRequest) { r.Capacity = nil }),
			drop(func(r *resourcev1.DeviceRequestAllocationResult) { r.ShareID, r.ConsumedCapacity = nil, nil }),
			drop(func(s *resourcev1.AllocatedDeviceStatus) { s.ShareID = nil }),
		},
		"DRAFractionalCapacityRange": {allow[resourcev1.Device](dependsOnFractions), check(wholeCapacities)},
		"DRADerivedAttributes": {
			drop(func(r *resourcev1.ExactDeviceRequest) { r.DerivedAttributes = nil }),
			drop(func(r *resourcev1.DeviceSubRequest) { r.DerivedAttributes = nil }),
		},
		"DRADeviceCompatibilityGroups": {drop(func(c *resourcev1.DeviceCounterConsumption) { c.CompatibilityGroups = nil })},
		"DRANodeAllocatableResources":  {drop(func(d *resourcev1.Device) { d.NodeAllocatableResources = nil })},
		"DRAPartitionableDevicesType":  {drop(func(s *resourcev1.ResourceSliceSpec) { s.PartitionTypeAttribute = nil })},
		"DRAOptionalNodeOperations": {
			drop(func(s *resourcev1.ResourceSliceSpec) { s.SkipNodeOperations = nil }),
			drop(func(r *resourcev1.DeviceRequestAllocationResult) { r.SkipNodeOperations = nil }),
		},
		"DRAListTypeAttributes": {scalarSelectors(), drop(func(a *resourcev1.DeviceAttribute) {
			a.IntValues, a.BoolValues, a.StringValues, a.VersionValues = nil, nil, nil, nil
		})},
	}
}

func someReplicas(least *int32, spec *field.Path) field.ErrorList {
	if least == nil || *least != 0 {
		return nil
	}
	return field.ErrorList{field.Invalid(spec.Child("minReplicas"), *least, "must be greater than or equal to 1")}
}

func unprivileged(c *corev1.SecurityContext, at *field.Path) field.ErrorList {
	if c.Privileged == nil || !*c.Privileged {
		return nil
	}
	return field.ErrorList{field.Forbidden(at.Child("privileged"), "disallowed by cluster policy")}
}
