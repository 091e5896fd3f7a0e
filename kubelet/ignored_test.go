package kubelet

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// implemented lists, by type, the fields that take effect on a node with containers. The fields of their types are classified in turn.
func implemented() map[string]string {
	return map[string]string{
		"AppArmorProfile":              "Type LocalhostProfile",
		"CSIVolumeSource":              "Driver ReadOnly FSType VolumeAttributes NodePublishSecretRef",
		"Capabilities":                 "Add Drop",
		"ClusterTrustBundleProjection": "Name SignerName Optional Path LabelSelector",
		"ConfigMapEnvSource":           "Optional",
		"ConfigMapKeySelector":         "Key Optional",
		"ConfigMapProjection":          "Items Optional",
		"ConfigMapVolumeSource":        "Items DefaultMode Optional",
		"Container": `Name Image Command Args WorkingDir Ports EnvFrom Env Resources ResizePolicy RestartPolicy RestartPolicyRules
			VolumeMounts VolumeDevices LivenessProbe ReadinessProbe StartupProbe Lifecycle TerminationMessagePath
			TerminationMessagePolicy ImagePullPolicy SecurityContext Stdin StdinOnce TTY`,
		"ContainerPort":                     "Name HostPort ContainerPort Protocol HostIP",
		"ContainerResizePolicy":             "ResourceName RestartPolicy",
		"ContainerRestartRule":              "Action ExitCodes",
		"ContainerRestartRuleOnExitCodes":   "Operator Values",
		"DownwardAPIProjection":             "Items",
		"DownwardAPIVolumeFile":             "Path FieldRef ResourceFieldRef Mode",
		"DownwardAPIVolumeSource":           "Items DefaultMode",
		"EmptyDirVolumeSource":              "Medium SizeLimit",
		"EnvFromSource":                     "Prefix ConfigMapRef SecretRef",
		"EnvVar":                            "Name Value ValueFrom",
		"EnvVarSource":                      "FieldRef ResourceFieldRef ConfigMapKeyRef SecretKeyRef FileKeyRef",
		"EphemeralContainer":                "TargetContainerName",
		"ExecAction":                        "Command",
		"FileKeySelector":                   "VolumeName Path Key Optional",
		"GRPCAction":                        "Port Service",
		"HTTPGetAction":                     "Path Port Host Scheme HTTPHeaders",
		"HTTPHeader":                        "Name Value",
		"HostAlias":                         "IP Hostnames",
		"HostPathVolumeSource":              "Path Type",
		"ImageVolumeSource":                 "Reference PullPolicy",
		"KeyToPath":                         "Key Path Mode",
		"Lifecycle":                         "PostStart PreStop",
		"LifecycleHandler":                  "Exec HTTPGet Sleep",
		"LocalObjectReference":              "Name",
		"ObjectFieldSelector":               "APIVersion FieldPath",
		"PersistentVolumeClaimVolumeSource": "ClaimName ReadOnly",
		"PodCertificateProjection":          "SignerName KeyType MaxExpirationSeconds CredentialBundlePath KeyPath CertificateChainPath UserAnnotations",
		"PodDNSConfig":                      "Nameservers Searches Options",
		"PodDNSConfigOption":                "Name Value",
		"PodOS":                             "Name",
		"PodReadinessGate":                  "ConditionType",
		"PodResourceClaim":                  "Name ResourceClaimName",
		"PodSecurityContext": `SELinuxOptions RunAsUser RunAsGroup RunAsNonRoot SupplementalGroups SupplementalGroupsPolicy FSGroup Sysctls
			FSGroupChangePolicy SeccompProfile AppArmorProfile SELinuxChangePolicy`,
		"PodSpec": `Volumes InitContainers Containers EphemeralContainers RestartPolicy TerminationGracePeriodSeconds ActiveDeadlineSeconds
			DNSPolicy NodeSelector ServiceAccountName NodeName HostNetwork HostPID HostIPC ShareProcessNamespace SecurityContext
			ImagePullSecrets Hostname Subdomain HostAliases Priority DNSConfig ReadinessGates RuntimeClassName EnableServiceLinks
			Overhead SetHostnameAsFQDN OS HostUsers ResourceClaims Resources HostnameOverride`,
		"Probe":                 "InitialDelaySeconds TimeoutSeconds PeriodSeconds SuccessThreshold FailureThreshold TerminationGracePeriodSeconds",
		"ProbeHandler":          "Exec HTTPGet TCPSocket GRPC",
		"ProjectedVolumeSource": "Sources DefaultMode",
		"ResourceClaim":         "Name Request",
		"ResourceFieldSelector": "ContainerName Resource Divisor",
		"ResourceRequirements":  "Limits Requests Claims",
		"SELinuxOptions":        "User Role Type Level",
		"SeccompProfile":        "Type LocalhostProfile",
		"SecretEnvSource":       "Optional",
		"SecretKeySelector":     "Key Optional",
		"SecretProjection":      "Items Optional",
		"SecretVolumeSource":    "SecretName Items DefaultMode Optional",
		"SecurityContext": `Capabilities Privileged SELinuxOptions RunAsUser RunAsGroup RunAsNonRoot ReadOnlyRootFilesystem AllowPrivilegeEscalation
			ProcMount SeccompProfile AppArmorProfile`,
		"ServiceAccountTokenProjection": "Audience ExpirationSeconds Path",
		"SleepAction":                   "Seconds",
		"Sysctl":                        "Name Value",
		"TCPSocketAction":               "Port Host",
		"Volume":                        "Name",
		"VolumeDevice":                  "Name DevicePath",
		"VolumeMount":                   "Name ReadOnly RecursiveReadOnly MountPath SubPath MountPropagation SubPathExpr",
		"VolumeProjection":              "Secret DownwardAPI ConfigMap ServiceAccountToken ClusterTrustBundle PodCertificate",
		"VolumeSource":                  "HostPath EmptyDir Secret PersistentVolumeClaim DownwardAPI ConfigMap Projected CSI Ephemeral Image",
	}
}

// notTheKubelets lists the other fields, including their subfields, by how they are handled.
func notTheKubelets() map[string]string {
	return map[string]string{
		"the control plane acts on them": `PodSpec.Affinity PodSpec.AutomountServiceAccountToken PodSpec.DeprecatedServiceAccount PodSpec.PreemptionPolicy
			PodSpec.PriorityClassName PodSpec.SchedulerName PodSpec.SchedulingGates PodSpec.SchedulingGroup PodSpec.Tolerations PodSpec.TopologySpreadConstraints
			EphemeralVolumeSource.VolumeClaimTemplate PodResourceClaim.ResourceClaimTemplateName`,
		"alpha, and dropped by the API server": `PodSpec.EvictionResponders Lifecycle.StopSignal HTTPGetAction.Protocol GRPCAction.Mode VolumeMount.BindMountOptions
			EmptyDirVolumeSource.Mode KeyToPath.User DownwardAPIVolumeFile.User ConfigMapVolumeSource.DefaultUser SecretVolumeSource.DefaultUser
			DownwardAPIVolumeSource.DefaultUser ProjectedVolumeSource.DefaultUser ServiceAccountTokenProjection.User ClusterTrustBundleProjection.User
			PodCertificateProjection.User`,
		"event FieldsIgnored":                            `PodSecurityContext.WindowsOptions SecurityContext.WindowsOptions`,
		"event FailedPostStartHook or FailedPreStopHook": `LifecycleHandler.TCPSocket`,
		"event FailedMount": `VolumeSource.AWSElasticBlockStore VolumeSource.AzureDisk VolumeSource.AzureFile VolumeSource.CephFS VolumeSource.Cinder VolumeSource.FC
			VolumeSource.FlexVolume VolumeSource.Flocker VolumeSource.GCEPersistentDisk VolumeSource.GitRepo VolumeSource.Glusterfs VolumeSource.ISCSI VolumeSource.NFS
			VolumeSource.PhotonPersistentDisk VolumeSource.PortworxVolume VolumeSource.Quobyte VolumeSource.RBD VolumeSource.ScaleIO VolumeSource.StorageOS
			VolumeSource.VsphereVolume`,
	}
}

// TestEveryPodFieldIsClassified fails when an upgrade of k8s.io/api brings a field that the kubelet would accept and ignore.
func TestEveryPodFieldIsClassified(t *testing.T) {
	descend := map[string]bool{}
	for typ, fields := range implemented() {
		for _, f := range strings.Fields(fields) {
			descend[typ+"."+f] = true
		}
	}
	for _, fields := range notTheKubelets() {
		for _, f := range strings.Fields(fields) {
			require.NotContains(t, descend, f)
			descend[f] = false
		}
	}
	unused, seen := maps.Clone(descend), map[reflect.Type]bool{}
	var unclassified []string
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
			typ = typ.Elem()
		}
		if typ == reflect.TypeFor[corev1.EphemeralContainerCommon]() { // specOf converts it, so it has the same fields
			typ = reflect.TypeFor[corev1.Container]()
		}
		if typ.Kind() != reflect.Struct || !strings.HasPrefix(typ.PkgPath(), "k8s.io/api/") || seen[typ] {
			return
		}
		seen[typ] = true
		for f := range typ.Fields() {
			name := typ.Name() + "." + f.Name
			deeper, known := descend[name]
			if delete(unused, name); !known && !f.Anonymous {
				unclassified = append(unclassified, name)
			}
			if deeper || !known {
				walk(f.Type)
			}
		}
	}
	walk(reflect.TypeFor[corev1.PodSpec]())
	require.Empty(t, strings.Join(unclassified, " "), "implement each, or report it in ignoredFields, and list it here")
	require.Empty(t, slices.Sorted(maps.Keys(unused)), "no such fields")
}

func TestIgnoredFields(t *testing.T) {
	var pod corev1.Pod
	require.NoError(t, yaml.UnmarshalStrict([]byte(`
spec:
  hostUsers: false
  securityContext: {runAsUser: 7, windowsOptions: {}, seccompProfile: {type: Unconfined}}
  initContainers: [{name: init, securityContext: {runAsUser: 1000, capabilities: {drop: [ALL]}}}]
  containers: [{name: main, resources: {requests: {cpu: 1}, limits: {memory: 1Gi}}}]`), &pod))
	require.Equal(t, []string{"spec.securityContext.windowsOptions"}, ignoredFields(&pod, false, 1000))
	asRoot := []string{
		"spec.securityContext.windowsOptions", "spec.hostUsers", "spec.initContainers[init].securityContext.capabilities",
	}
	require.Equal(t, asRoot, ignoredFields(&pod, true, 0))
	require.ElementsMatch(t, append(asRoot, "spec.securityContext.runAsUser"), ignoredFields(&pod, true, 1000))
	require.Empty(t, ignoredFields(&corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main"}}}}, true, 1000))
}
