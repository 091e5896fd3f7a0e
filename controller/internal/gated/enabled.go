package gated

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// enabled returns the rules of gates that are on, and off by default. A gate needs none if the built-in kinds serve its fields.
func enabled() map[string][]rule {
	return map[string][]rule{
		"GenericWorkload":                 nil,
		"TopologyAwareWorkloadScheduling": nil,
		"DRAFractionalCapacityRange":      nil,
		"DRAWorkloadResourceClaims":       workloadClaims(),
		"DRADeviceCompatibilityGroups":    {check(compatibilityGroups)},
		"DRAOptionalNodeOperations": {
			check(func(s *resourcev1.ResourceSliceSpec, at *field.Path) field.ErrorList {
				return skippedOperations(s.SkipNodeOperations, at)
			}),
			check(func(r *resourcev1.DeviceRequestAllocationResult, at *field.Path) field.ErrorList {
				return skippedOperations(r.SkipNodeOperations, at)
			}),
		},

		"ContainerStopSignals": {keep(func(c, sent *corev1.Container) {
			if sent.Lifecycle != nil && sent.Lifecycle.StopSignal != nil {
				c.Lifecycle = sent.Lifecycle
			}
		}), check(stopSignals)},
		"EmptyDirVolumeMode": {
			keep(func(v, sent *corev1.EmptyDirVolumeSource) { v.Mode = sent.Mode }),
			check(func(v *corev1.EmptyDirVolumeSource, at *field.Path) field.ErrorList {
				if v.Mode == nil || (*v.Mode >= 0 && *v.Mode <= 0o1777) {
					return nil
				}
				return field.ErrorList{field.Invalid(at.Child("mode"), *v.Mode, "must be a number between 0 and 01777 (octal), both inclusive")}
			}),
		},
		"VolumeBindMountOptions": {keep(func(m, sent *corev1.VolumeMount) { m.BindMountOptions = sent.BindMountOptions }), check(bindMountOptions)},
		"AtomicWriteVolumeUserFields": slices.Concat(
			userField("defaultUser", func(v *corev1.SecretVolumeSource) **int64 { return &v.DefaultUser }),
			userField("defaultUser", func(v *corev1.ConfigMapVolumeSource) **int64 { return &v.DefaultUser }),
			userField("defaultUser", func(v *corev1.DownwardAPIVolumeSource) **int64 { return &v.DefaultUser }),
			userField("defaultUser", func(v *corev1.ProjectedVolumeSource) **int64 { return &v.DefaultUser }),
			userField("user", func(v *corev1.KeyToPath) **int64 { return &v.User }),
			userField("user", func(v *corev1.DownwardAPIVolumeFile) **int64 { return &v.User }),
			userField("user", func(v *corev1.ServiceAccountTokenProjection) **int64 { return &v.User }),
			userField("user", func(v *corev1.ClusterTrustBundleProjection) **int64 { return &v.User }),
			userField("user", func(v *corev1.PodCertificateProjection) **int64 { return &v.User }),
		),
		"H2CContainerProbe": {
			defaults(defaultProbeProtocols), check(probeProtocol),
			keep(func(a, sent *corev1.HTTPGetAction) { a.Protocol = sent.Protocol }),
		},
		"GRPCContainerProbeTLS": {
			keep(func(a, sent *corev1.GRPCAction) { a.Mode = sent.Mode }),
			check(func(a *corev1.GRPCAction, at *field.Path) field.ErrorList {
				return oneOf(a.Mode, at.Child("mode"), corev1.GRPCProbeModePlaintext, corev1.GRPCProbeModeTLS)
			}),
		},
		"ImageVolumeWithDigest": {
			keep(func(s, sent *corev1.VolumeMountStatus) { s.VolumeStatus = sent.VolumeStatus }),
			check(func(s *corev1.ImageVolumeStatus, at *field.Path) field.ErrorList {
				switch {
				case s.ImageRef == "":
					return field.ErrorList{field.Required(at.Child("imageRef"), "imageRef must not be empty")}
				case len(s.ImageRef) > 256:
					return field.ErrorList{field.TooLong(at.Child("imageRef"), s.ImageRef, 256)}
				}
				return nil
			}),
		},
		"CrossNamespaceVolumeDataSource": {
			keep(func(s, sent *corev1.PersistentVolumeClaimSpec) {
				if ref := sent.DataSourceRef; ref != nil && ref.Namespace != nil && *ref.Namespace != "" {
					s.DataSourceRef, s.DataSource = ref, sent.DataSource
				}
			}),
		},
		"TaintTolerationComparisonOperators": {
			allow[corev1.PodSpec](func(e *field.Error) bool {
				return e.Type == field.ErrorTypeNotSupported && strings.Contains(e.Field, "tolerations[") && compares(corev1.TolerationOperator(fmt.Sprint(e.BadValue)))
			}),
			check(comparedValues),
		},
		"UserNamespacesHostNetworkSupport": {allow[corev1.PodSpec](func(e *field.Error) bool {
			return e.Type == field.ErrorTypeForbidden && strings.HasSuffix(e.Field, ".hostNetwork") && strings.Contains(e.Detail, "hostUsers")
		})},
		"MutablePVNodeAffinity": {allow[corev1.PersistentVolumeSpec](func(e *field.Error) bool { return e.Field == "nodeAffinity" })},
	}
}

func oneOf[T ~string](v *T, at *field.Path, valid ...T) field.ErrorList {
	if v == nil || slices.Contains(valid, *v) {
		return nil
	}
	return field.ErrorList{field.NotSupported(at, *v, valid)}
}

func invalid(at *field.Path, value any, messages []string) (errs field.ErrorList) {
	for _, m := range messages {
		errs = append(errs, field.Invalid(at, value, m))
	}
	return errs
}

// eachContainer validates the init containers and containers of a pod.
func eachContainer(s *corev1.PodSpec, at *field.Path, f func(*corev1.Container, *field.Path) field.ErrorList) (errs field.ErrorList) {
	for i := range s.Containers {
		errs = append(errs, f(&s.Containers[i], at.Child("containers").Index(i))...)
	}
	for i := range s.InitContainers {
		errs = append(errs, f(&s.InitContainers[i], at.Child("initContainers").Index(i))...)
	}
	return errs
}

func stopSignals(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	return eachContainer(s, at, func(c *corev1.Container, at *field.Path) field.ErrorList {
		at = at.Child("lifecycle", "stopSignal")
		switch {
		case c.Lifecycle == nil || c.Lifecycle.StopSignal == nil:
			return nil
		case s.OS == nil:
			return field.ErrorList{field.Forbidden(at, "may not be set for containers with empty `spec.os.name`")}
		case s.OS.Name == corev1.Windows:
			return oneOf(c.Lifecycle.StopSignal, at, corev1.SIGKILL, corev1.SIGTERM)
		}
		return oneOf(c.Lifecycle.StopSignal, at, linuxSignals()...)
	})
}

func linuxSignals() (all []corev1.Signal) {
	for name := range strings.FieldsSeq(`ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT STOP SYS TERM
		TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ RTMIN RTMAX RTMIN+15`) {
		all = append(all, corev1.Signal("SIG"+name))
	}
	for n := 1; n <= 14; n++ {
		all = append(all, corev1.Signal(fmt.Sprint("SIGRTMIN+", n)), corev1.Signal(fmt.Sprint("SIGRTMAX-", n)))
	}
	slices.Sort(all)
	return all
}

func bindMountOptions(s *corev1.PodSpec, at *field.Path) field.ErrorList {
	return eachContainer(s, at, func(c *corev1.Container, at *field.Path) (errs field.ErrorList) {
		for i, m := range c.VolumeMounts {
			list := at.Child("volumeMounts").Index(i).Child("bindMountOptions")
			for j, option := range m.BindMountOptions {
				errs = append(errs, oneOf(&option, list.Index(j), "nodev", "noexec", "nosuid")...)
				if slices.Contains(m.BindMountOptions[:j], option) {
					errs = append(errs, field.Duplicate(list.Index(j), option))
				}
			}
			if len(m.BindMountOptions) > 0 && slices.ContainsFunc(s.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name && v.Image != nil }) {
				errs = append(errs, field.Invalid(list, m.BindMountOptions, "bindMountOptions may not be used with image volumes"))
			}
		}
		return errs
	})
}

// userField serves a field that holds the owner of a volume's files.
func userField[T any](name string, of func(*T) **int64) []rule {
	return []rule{
		keep(func(v, sent *T) { *of(v) = *of(sent) }),
		check(func(v *T, at *field.Path) field.ErrorList {
			if id := *of(v); id != nil {
				return invalid(at.Child(name), *id, validation.IsValidUserID(*id))
			}
			return nil
		}),
	}
}

// defaultProbeProtocols applies to pods, but not to templates.
func defaultProbeProtocols(p *corev1.Pod) {
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		var actions []*corev1.HTTPGetAction
		for _, probe := range []*corev1.Probe{c.LivenessProbe, c.ReadinessProbe, c.StartupProbe} {
			if probe != nil {
				actions = append(actions, probe.HTTPGet)
			}
		}
		if l := c.Lifecycle; l != nil {
			for _, handler := range []*corev1.LifecycleHandler{l.PostStart, l.PreStop} {
				if handler != nil {
					actions = append(actions, handler.HTTPGet)
				}
			}
		}
		for _, a := range actions {
			if a != nil && a.Protocol == nil {
				a.Protocol = new(corev1.HTTPProtocolHTTP1)
			}
		}
	}
}

func probeProtocol(a *corev1.HTTPGetAction, at *field.Path) field.ErrorList {
	switch {
	case a.Protocol == nil || *a.Protocol != corev1.HTTPProtocolHTTP2:
		return oneOf(a.Protocol, at.Child("protocol"), corev1.HTTPProtocolHTTP1, corev1.HTTPProtocolHTTP2)
	case a.Scheme != corev1.URISchemeHTTP:
		return field.ErrorList{field.Invalid(at.Child("protocol"), *a.Protocol, "is only supported with HTTP (H2C)")}
	case a.Host != "":
		return field.ErrorList{field.Invalid(at.Child("host"), a.Host, "must be empty when `protocol` is \"HTTP2\"")}
	}
	return nil
}

func compares(op corev1.TolerationOperator) bool {
	return op == corev1.TolerationOpLt || op == corev1.TolerationOpGt
}

func comparedValues(s *corev1.PodSpec, at *field.Path) (errs field.ErrorList) {
	for i, t := range s.Tolerations {
		if !compares(t.Operator) {
			continue
		}
		messages := content.IsDecimalInteger(t.Value)
		if _, err := strconv.ParseInt(t.Value, 10, 64); err != nil {
			messages = append(messages, err.Error())
		}
		errs = append(errs, invalid(at.Child("tolerations").Index(i).Child("value"), t.Value, messages)...)
	}
	return errs
}
