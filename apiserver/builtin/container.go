package builtin

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// podScope is what the parts of one pod spec are checked against.
type podScope struct {
	spec      *corev1.PodSpec
	meta      *metav1.ObjectMeta // nil in templates
	volumes   map[string]*corev1.Volume
	claims    []string // names of resource claims
	hostUsers bool     // the pod shares the host's user ids
}

func (s *podScope) containers(at *field.Path) field.ErrorList {
	if len(s.spec.Containers) == 0 {
		return field.ErrorList{field.Required(at, "")}
	}
	var errs field.ErrorList
	names := make(seen[string], len(s.spec.Containers))
	for i := range s.spec.Containers {
		c, here := &s.spec.Containers[i], at.Index(i)
		errs = append(errs, s.container(c, here)...)
		errs = append(errs, names.add(c.Name, here.Child("name"))...)
		errs = append(errs, s.running(c, here)...)
		errs = append(errs, validateRestartRules(c, here)...)
	}
	return append(errs, uniqueHostPorts(s.spec.Containers, at)...)
}

func (s *podScope) initContainers(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	names := make(seen[string], len(s.spec.Containers)+len(s.spec.InitContainers))
	for i := range s.spec.Containers {
		names[s.spec.Containers[i].Name] = struct{}{}
	}
	for i := range s.spec.InitContainers {
		c, here := &s.spec.InitContainers[i], at.Index(i)
		errs = append(errs, s.container(c, here)...)
		if rules := validateRestartRules(c, here); c.RestartPolicy == nil && len(rules) > 0 {
			errs = append(errs, rules[0]) // only that the policy is missing
		} else {
			errs = append(errs, rules...)
		}
		if _, ok := names[c.Name]; ok || c.Name != "" {
			errs = append(errs, names.add(c.Name, here.Child("name"))...)
		}
		errs = append(errs, uniqueHostPorts(s.spec.InitContainers[i:i+1], at)...)
		if deref(c.RestartPolicy) == corev1.ContainerRestartPolicyAlways {
			errs = append(errs, s.running(c, here)...) // a sidecar runs beside the others, so that it may be probed
			continue
		}
		for _, no := range []struct {
			name  string
			given bool
		}{{"lifecycle", c.Lifecycle != nil}, {"livenessProbe", c.LivenessProbe != nil}, {"readinessProbe", c.ReadinessProbe != nil}, {"startupProbe", c.StartupProbe != nil}} {
			if no.given {
				errs = append(errs, field.Forbidden(here.Child(no.name), "may not be set for init containers without restartPolicy=Always"))
			}
		}
		for j, p := range c.ResizePolicy {
			if p.RestartPolicy == corev1.RestartContainer {
				errs = append(errs, field.Invalid(here.Child("resizePolicy").Index(j).Child("restartPolicy"), p.RestartPolicy, "must not be set to 'RestartContainer' for non-sidecar initContainers"))
			}
		}
	}
	return errs
}

func (s *podScope) ephemeralContainers(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	others := make(map[string]bool)
	for _, list := range [][]corev1.Container{s.spec.Containers, s.spec.InitContainers} {
		for i := range list {
			others[list[i].Name] = true
		}
	}
	names := make(seen[string])
	for i := range s.spec.EphemeralContainers {
		e, here := &s.spec.EphemeralContainers[i], at.Index(i)
		c := corev1.Container(e.EphemeralContainerCommon)
		errs = append(errs, s.container(&c, here)...)
		errs = append(errs, trimmedImage(&c, here)...)
		if others[e.Name] {
			errs = append(errs, field.Duplicate(here.Child("name"), e.Name))
		} else {
			errs = append(errs, names.add(e.Name, here.Child("name"))...)
		}
		if e.TargetContainerName != "" && !others[e.TargetContainerName] {
			errs = append(errs, field.NotFound(here.Child("targetContainerName"), e.TargetContainerName))
		}
		errs = append(errs, ephemeralOnly(e, here)...)
	}
	return errs
}

// container checks what containers of all sorts have in common.
func (s *podScope) container(c *corev1.Container, at *field.Path) field.ErrorList {
	errs := needName(c.Name, at.Child("name"), dnsLabel)
	errs = append(errs, needs(at, "image", c.Image)...)
	errs = append(errs, oneOf(c.TerminationMessagePolicy, at.Child("terminationMessagePolicy"), corev1.TerminationMessageReadFile, corev1.TerminationMessageFallbackToLogsOnError)...)
	errs = append(errs, validatePorts(c.Ports, at.Child("ports"))...)
	errs = append(errs, validateEnv(c.Env, at.Child("env"))...)
	errs = append(errs, validateEnvFrom(c.EnvFrom, at.Child("envFrom"))...)
	errs = append(errs, s.mounts(c, at.Child("volumeMounts"))...)
	errs = append(errs, s.devices(c, at.Child("volumeDevices"))...)
	errs = append(errs, validatePullPolicy(c.ImagePullPolicy, at.Child("imagePullPolicy"))...)
	errs = append(errs, validateResources(&c.Resources, containerResource, s.claims, at.Child("resources"))...)
	errs = append(errs, validateResizePolicies(c.ResizePolicy, s.spec.RestartPolicy, at.Child("resizePolicy"))...)
	return append(errs, validateContainerSecurity(c.SecurityContext, s.hostUsers, at.Child("securityContext"))...)
}

// running checks what only containers have that stay.
func (s *podScope) running(c *corev1.Container, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if l := c.Lifecycle; l != nil {
		if l.PostStart != nil {
			errs = append(errs, s.handler(handlerOfHook(l.PostStart), at.Child("lifecycle", "postStart"))...)
		}
		if l.PreStop != nil {
			errs = append(errs, s.handler(handlerOfHook(l.PreStop), at.Child("lifecycle", "preStop"))...)
		}
	}
	errs = append(errs, s.probe(c.LivenessProbe, true, at.Child("livenessProbe"))...)
	errs = append(errs, s.probe(c.ReadinessProbe, false, at.Child("readinessProbe"))...)
	return append(errs, s.probe(c.StartupProbe, true, at.Child("startupProbe"))...)
}

func trimmedImage(c *corev1.Container, at *field.Path) field.ErrorList {
	if strings.TrimSpace(c.Image) == c.Image {
		return nil
	}
	return field.ErrorList{field.Invalid(at.Child("image"), c.Image, "must not have leading or trailing whitespace")}
}

func validatePullPolicy(p corev1.PullPolicy, at *field.Path) field.ErrorList {
	return oneOf(p, at, corev1.PullAlways, corev1.PullIfNotPresent, corev1.PullNever)
}

// How many rules of restarting a container may have, and how many exit codes one of them. Source: k8s.io/api, core/v1.
const (
	maxRestartRules = 20
	maxExitCodes    = 255
)

func validateRestartRules(c *corev1.Container, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if c.RestartPolicy != nil {
		errs = supported(*c.RestartPolicy, at.Child("restartPolicy"), corev1.ContainerRestartPolicyAlways, corev1.ContainerRestartPolicyNever, corev1.ContainerRestartPolicyOnFailure)
	} else if len(c.RestartPolicyRules) > 0 {
		errs = field.ErrorList{field.Required(at.Child("restartPolicy"), "must specify restartPolicy when restart rules are used")}
	}
	rules := at.Child("restartPolicyRules")
	if n := len(c.RestartPolicyRules); n > maxRestartRules {
		errs = append(errs, field.TooMany(rules, n, maxRestartRules))
	}
	for i, r := range c.RestartPolicyRules {
		errs = append(errs, supported(r.Action, rules.Index(i).Child("action"), corev1.ContainerRestartRuleActionRestart, corev1.ContainerRestartRuleActionRestartAllContainers)...)
		codes := rules.Index(i).Child("exitCodes")
		if r.ExitCodes == nil {
			errs = append(errs, field.Required(codes, "must be specified"))
			continue
		}
		errs = append(errs, supported(r.ExitCodes.Operator, codes.Child("operator"), corev1.ContainerRestartRuleOnExitCodesOpIn, corev1.ContainerRestartRuleOnExitCodesOpNotIn)...)
		if n := len(r.ExitCodes.Values); n > maxExitCodes {
			errs = append(errs, field.TooMany(codes.Child("values"), n, maxExitCodes))
		}
	}
	return errs
}

func validatePorts(ports []corev1.ContainerPort, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	names := make(seen[string], len(ports))
	for i, p := range ports {
		here := at.Index(i)
		if p.Name != "" {
			if bad := checkName(p.Name, here.Child("name"), validation.IsValidPortName); len(bad) > 0 {
				errs = append(errs, bad...)
			} else {
				errs = append(errs, names.add(p.Name, here.Child("name"))...)
			}
		}
		if p.ContainerPort == 0 {
			errs = append(errs, field.Required(here.Child("containerPort"), ""))
		} else {
			errs = append(errs, portNumber(p.ContainerPort, here.Child("containerPort"))...)
		}
		if p.HostPort != 0 {
			errs = append(errs, portNumber(p.HostPort, here.Child("hostPort"))...)
		}
		errs = append(errs, protocol(p.Protocol, here.Child("protocol"))...)
	}
	return errs
}

// uniqueHostPorts reports ports of the host that two of the containers want.
func uniqueHostPorts(list []corev1.Container, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	taken := make(seen[string])
	for i := range list {
		for j, p := range list[i].Ports {
			if p.HostPort != 0 {
				errs = append(errs, taken.add(fmt.Sprintf("%s/%s/%d", p.Protocol, p.HostIP, p.HostPort), at.Index(i).Child("ports").Index(j).Child("hostPort"))...)
			}
		}
	}
	return errs
}

func (s *podScope) mounts(c *corev1.Container, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	paths := make(map[string]bool, len(c.VolumeMounts))
	devices := make(map[string]string, len(c.VolumeDevices)) // the last path of each volume
	for _, d := range c.VolumeDevices {
		devices[d.Name] = d.DevicePath
	}
	for i, m := range c.VolumeMounts {
		here := at.Index(i)
		errs = append(errs, needs(here, "name", m.Name)...)
		if s.volumes[m.Name] == nil {
			errs = append(errs, field.NotFound(here.Child("name"), m.Name))
		}
		errs = append(errs, needs(here, "mountPath", m.MountPath)...)
		if paths[m.MountPath] {
			errs = append(errs, field.Invalid(here.Child("mountPath"), m.MountPath, "must be unique"))
		}
		paths[m.MountPath] = true
		if _, ok := devices[m.Name]; ok {
			errs = append(errs, field.Invalid(here.Child("name"), m.Name, "must not already exist in volumeDevices"))
		}
		if hasPath(devices, m.MountPath) {
			errs = append(errs, field.Invalid(here.Child("mountPath"), m.MountPath, "must not already exist as a path in volumeDevices"))
		}
		errs = append(errs, below(m.SubPath, at.Child("subPath"))...)
		if m.SubPathExpr != "" && m.SubPath != "" {
			errs = append(errs, field.Invalid(here.Child("subPathExpr"), m.SubPathExpr, "subPathExpr and subPath are mutually exclusive"))
		}
		errs = append(errs, below(m.SubPathExpr, at.Child("subPathExpr"))...)
		if p := m.MountPropagation; p != nil {
			errs = append(errs, supported(*p, at.Child("mountPropagation"), corev1.MountPropagationBidirectional, corev1.MountPropagationHostToContainer, corev1.MountPropagationNone)...)
			if *p == corev1.MountPropagationBidirectional && (c.SecurityContext == nil || !deref(c.SecurityContext.Privileged)) {
				errs = append(errs, field.Forbidden(at.Child("mountPropagation"), "Bidirectional mount propagation is available only to privileged containers"))
			}
		}
		errs = append(errs, validateRecursive(&m, at.Child("recursiveReadOnly"))...)
	}
	return errs
}

// validateRecursive checks whether file systems mounted below a volume are read-only too.
func validateRecursive(m *corev1.VolumeMount, at *field.Path) field.ErrorList {
	if m.RecursiveReadOnly == nil || *m.RecursiveReadOnly == corev1.RecursiveReadOnlyDisabled {
		return nil
	}
	errs := supported(*m.RecursiveReadOnly, at, corev1.RecursiveReadOnlyDisabled, corev1.RecursiveReadOnlyEnabled, corev1.RecursiveReadOnlyIfPossible)
	if len(errs) > 0 {
		return errs
	}
	if !m.ReadOnly {
		errs = append(errs, field.Forbidden(at, "may only be specified when readOnly is true"))
	}
	if m.MountPropagation != nil && *m.MountPropagation != corev1.MountPropagationNone {
		errs = append(errs, field.Forbidden(at, "may only be specified when mountPropagation is None or not specified"))
	}
	return errs
}

// devices checks the block devices of a container.
func (s *podScope) devices(c *corev1.Container, at *field.Path) field.ErrorList {
	if len(c.VolumeDevices) == 0 {
		return nil
	}
	var errs field.ErrorList
	names, paths := make(map[string]bool), make(map[string]bool)
	mounts := make(map[string]string, len(c.VolumeMounts)) // the last path of each volume
	for _, m := range c.VolumeMounts {
		mounts[m.Name] = m.MountPath
	}
	for i, d := range c.VolumeDevices {
		here := at.Index(i)
		name, path := here.Child("name"), here.Child("devicePath")
		errs = append(errs, needs(here, "name", d.Name)...)
		if names[d.Name] {
			errs = append(errs, field.Invalid(name, d.Name, "must be unique"))
		}
		switch v := s.volumes[d.Name]; {
		case v == nil:
			errs = append(errs, field.NotFound(name, d.Name))
		case v.PersistentVolumeClaim == nil && v.Ephemeral == nil:
			errs = append(errs, field.Invalid(name, d.Name, "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"))
		}
		errs = append(errs, needs(here, "devicePath", d.DevicePath)...)
		if paths[d.DevicePath] {
			errs = append(errs, field.Invalid(path, d.DevicePath, "must be unique"))
		}
		if len(noDots(d.DevicePath, path)) > 0 {
			errs = append(errs, field.Invalid(path, d.DevicePath, "can not contain backsteps ('..')"))
		} else {
			paths[d.DevicePath] = true
		}
		if _, ok := mounts[d.Name]; ok {
			errs = append(errs, field.Invalid(name, d.Name, "must not already exist in volumeMounts"))
		}
		if hasPath(mounts, d.DevicePath) {
			errs = append(errs, field.Invalid(path, d.DevicePath, "must not already exist as a path in volumeMounts"))
		}
		names[d.Name] = d.Name != ""
	}
	return errs
}

func hasPath(byVolume map[string]string, path string) bool {
	for _, p := range byVolume {
		if p == path {
			return true
		}
	}
	return false
}

// validateResizePolicies checks how a container takes changes of its resources.
func validateResizePolicies(list []corev1.ContainerResizePolicy, restart corev1.RestartPolicy, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	resources := make(seen[corev1.ResourceName], len(list))
	for i, p := range list {
		errs = append(errs, resources.add(p.ResourceName, at.Index(i))...)
		errs = append(errs, oneOf(p.ResourceName, at, corev1.ResourceCPU, corev1.ResourceMemory)...)
		errs = append(errs, oneOf(p.RestartPolicy, at, corev1.NotRequired, corev1.RestartContainer)...)
		if restart == corev1.RestartPolicyNever && p.RestartPolicy != corev1.NotRequired {
			errs = append(errs, field.Invalid(at, p.RestartPolicy, "must be 'NotRequired' when pod `restartPolicy` is 'Never'"))
		}
	}
	return errs
}

// resourceClaims checks the claims of a pod, and notes their names for its containers.
func (s *podScope) resourceClaims(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	for i, c := range s.spec.ResourceClaims {
		here := at.Index(i)
		duplicate := slices.Contains(s.claims, c.Name)
		if c.Name != "" {
			s.claims = append(s.claims, c.Name)
		}
		if s.meta != nil && isMirror(s.meta) {
			errs = append(errs, field.Forbidden(field.NewPath(""), "static pods do not support resource claims"))
			continue
		}
		if duplicate {
			errs = append(errs, field.Duplicate(here.Child("name"), c.Name))
		} else {
			errs = append(errs, needName(c.Name, here.Child("name"), dnsLabel)...)
		}
		if c.ResourceClaimName != nil && c.ResourceClaimTemplateName != nil {
			errs = append(errs, field.Invalid(here, gonames.Of(c), "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"))
		}
		if c.ResourceClaimName == nil && c.ResourceClaimTemplateName == nil {
			errs = append(errs, field.Invalid(here, gonames.Of(c), "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"))
		}
		if c.ResourceClaimName != nil {
			errs = append(errs, checkName(*c.ResourceClaimName, here.Child("resourceClaimName"), dnsSubdomain)...)
		}
		if c.ResourceClaimTemplateName != nil {
			errs = append(errs, checkName(*c.ResourceClaimTemplateName, here.Child("resourceClaimTemplateName"), dnsSubdomain)...)
		}
	}
	slices.Sort(s.claims)
	s.claims = slices.Compact(s.claims)
	return errs
}
