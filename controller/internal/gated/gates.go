package gated

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

// The gates that may differ from their default although they have no rules. All others are rejected.
const (
	// kube-apiserver never reads these, or only for its own clients, logs and the roles of other components.
	otherComponents = `AllAlpha AllBeta AllowDNSOnlyNodeCSR AllowServiceExternalIPs AtomicFIFO CPUManagerPolicyAlphaOptions CPUManagerPolicyBetaOptions
		CRIListStreaming ChangeContainerStatusOnKubeletRestart ClientsAllowCARotation ClientsAllowCBOR ClientsAllowTLSCacheGC ClientsPreferCBOR
		CloudControllerManagerWatchBasedRoutesReconciliation CloudControllerManagerWebhook ContainerCheckpoint ContextualLogging
		ControllerManagerReleaseLeaderElectionLockOnExit CustomCPUCFSQuotaPeriod DRADeviceTaintRules DRAResourcePoolStatus DRASchedulerFilterTimeout DefaultPodSysctls
		EventedPLEG GracefulNodeShutdown GracefulNodeShutdownBasedOnPodPriority HPAOptimizedSelectorStore HugepageAwareEviction
		InOrderInformersBatchProcess InPlacePodVerticalScalingExclusiveCPUs InPlacePodVerticalScalingExclusiveMemory InformerResourceVersion
		InterPodAffinityHostnameFastPath KubeProxyIPVS KubeProxyNFTablesLocalhostNodePorts KubeletAllocatedPodsEndpoint KubeletCrashLoopBackOffMax
		KubeletEnsureSecretPulledImages KubeletPodResourcesListUseActivePods KubeletRegistrationGetOnExistsOnly KubeletSeparateDiskGC
		LocalStorageCapacityIsolationFSQuotaMonitoring LoggingAlphaOptions LoggingBetaOptions MemoryQoS NFTablesNetlink
		NodeControllerLeaseCircuitBreaker NodeLifecycleConditions NominatedNodeNameForExpectation OpportunisticBatching
		PersistentVolumeClaimUnusedSinceTime PodAndContainerStatsFromCRI PodLevelResourceManagers PodsAPI QOSReserved
		ReduceDefaultCrashLoopBackOffDecay ReloadKubeletClientCAFile ReloadKubeletServerCertificateFile RotateKubeletServerCertificate
		RuntimeClassInImageCriApi SchedulerAsyncAPICalls SchedulerAsyncPreemption SchedulerPopFromBackoffQ SchedulerPreQueueingHints
		StaleControllerConsistencyDaemonSet StaleControllerConsistencyHPA StaleControllerConsistencyJob StaleControllerConsistencyReplicaSet
		StaleControllerConsistencyStatefulSet StatefulSetSemanticRevisionComparison StorageCapacityScoring TopologyManagerPolicyAlphaOptions
		TopologyManagerPolicyBetaOptions UnlockWhileProcessingFIFO WatchListClient WindowsCPUAndMemoryAffinity WindowsGracefulNodeShutdown
		WindowsHostNetwork`

	// These tune kube-apiserver's storage, caches and connections.
	tuning = `APIServingWithRoutine ConcurrentWatchObjectDecode ConsistentListFromCacheSkipTimeoutFallback DetectCacheInconsistency EtcdRangeStream
		ExtendWebSocketsToKubelet KMSv1 ListFromCacheSnapshot SizeBasedListCostEstimate StorageNamespaceIndex UnauthenticatedHTTP2DOSMitigation
		UnknownVersionInteroperabilityProxy WatchListCompression WebhookRoundTripLoadBalancing`

	// These are on by default, and turn off something that Keelson does not have.
	absent = `APIServerIdentity ComponentFlagz ComponentStatusz StructuredAuthenticationConfigurationEgressSelector
		StructuredAuthenticationConfigurationJWKSMetrics`

	// The binary obeys these where it selects APIs and admission plugins, and in its HTTP handler.
	obeyedElsewhere = `APIResponseCompression ClusterTrustBundle ConstrainedImpersonation MutatingAdmissionPolicy NativeHistograms
		PodTopologyLabelsAdmission StorageVersionMigrator WatchList`
)

// graduated lists gates that Kubernetes has removed after their features became permanent. Suites that were written for an
// earlier version still turn them on.
const graduated = `APISelfSubjectReview AdmissionWebhookMatchConditions AggregatedDiscoveryEndpoint AnonymousAuthConfigurableEndpoints
	AnyVolumeDataSource AppArmorFields CronJobTimeZone CustomResourceValidationExpressions ElasticIndexedJob EphemeralContainers
	GRPCContainerProbe HPAContainerMetrics IndexedJob JobBackoffLimitPerIndex JobMutableNodeSchedulingDirectives JobPodFailurePolicy
	JobPodReplacementPolicy JobSuccessPolicy LoadBalancerIPMode MinDomainsInPodTopologySpread MixedProtocolLBService
	PDBUnhealthyPodEvictionPolicy PodAffinityNamespaceSelector PodDisruptionConditions PodLifecycleSleepAction PodSecurity ReadWriteOncePod
	ServerSideApply ServerSideFieldValidation ServiceInternalTrafficPolicy ServiceTrafficDistribution SidecarContainers
	StatefulSetAutoDeletePVC StatefulSetMinReadySeconds StatefulSetStartOrdinal StructuredAuthenticationConfiguration SuspendJob
	TTLAfterFinished ValidatingAdmissionPolicy WatchBookmark`

// Parse returns the value of every gate after the settings of --feature-gates. The error names the gates that are unknown,
// or whose value is not supported.
func Parse(settings []string) (map[string]bool, error) {
	on, err := featuregates.Parse(slices.DeleteFunc(slices.Clone(settings), func(setting string) bool {
		name, enables := strings.CutSuffix(setting, "=true")
		return enables && slices.Contains(strings.Fields(graduated), name)
	}))
	if err != nil {
		return nil, err
	}
	return on, supported(on)
}

// offWith lists gates that may be turned off only together with the gate whose fields they refine.
var offWith = map[string]string{
	"InPlacePodLevelResourcesVerticalScaling":        "PodLevelResources",
	"PodLevelResourcesFixDefaulting":                 "PodLevelResources",
	"PodLevelResourcesFixKubeletQOSClass":            "PodLevelResources",
	"MatchLabelKeysInPodTopologySpreadSelectorMerge": "MatchLabelKeysInPodTopologySpread",
}

func supported(on map[string]bool) error {
	accepted := strings.Fields(strings.Join([]string{otherComponents, tuning, absent, obeyedElsewhere}, " "))
	whenOn, whenOff := enabled(), disabled()
	var rejected []string
	for _, g := range featuregates.All() {
		_, canEnable := whenOn[g.Name]
		_, canDisable := whenOff[g.Name]
		if parent := offWith[g.Name]; parent != "" {
			canDisable = !on[parent]
		}
		v := on[g.Name]
		isUnsupported := (v && !canEnable) || (!v && !canDisable)
		if v != g.Default && !slices.Contains(accepted, g.Name) && isUnsupported {
			rejected = append(rejected, fmt.Sprintf("%s=%t", g.Name, v))
		}
	}
	if rejected != nil {
		return fmt.Errorf("not supported: %s: Keelson implements only the default of these gates", strings.Join(rejected, ", "))
	}
	return nil
}

// Kinds returns the kinds with the behavior that the gates and --allow-privileged ask for.
func Kinds(kinds []*kind.Kind, on map[string]bool, allowPrivileged bool) []*kind.Kind {
	var all []rule
	if !allowPrivileged {
		all = append(all, check(unprivileged))
	}
	whenOn, whenOff := enabled(), disabled()
	for _, g := range featuregates.All() {
		if on[g.Name] {
			all = append(all, whenOn[g.Name]...)
		} else {
			all = append(all, whenOff[g.Name]...)
		}
	}
	out := make([]*kind.Kind, len(kinds))
	for i, k := range kinds {
		out[i] = wrap(k, all)
	}
	return out
}
