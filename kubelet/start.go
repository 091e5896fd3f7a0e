package kubelet

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// hostnameOf is what a pod calls itself.
func hostnameOf(pod *corev1.Pod, domain string) string {
	if name := pod.Spec.HostnameOverride; name != nil && *name != "" {
		return *name
	}
	hostname := pod.Spec.Hostname
	if hostname == "" {
		hostname = pod.Name
	}
	if len(hostname) > 63 {
		hostname = strings.TrimRight(hostname[:63], "-.")
	}
	if d := domainOf(pod, domain); optional(pod.Spec.SetHostnameAsFQDN) && d != "" {
		hostname += "." + d
	}
	return hostname
}

// sandboxConfig is a pod as CRI sees it.
func (k *Kubelet) sandboxConfig(pod *corev1.Pod, attempt uint32, f *features) *runtimeapi.PodSandboxConfig {
	labels := map[string]string{}
	for name, value := range pod.Labels {
		labels[name] = value
	}
	labels[labelPodName], labels[labelPodNamespace], labels[labelPodUID] = pod.Name, pod.Namespace, string(pod.UID)
	labels[labelNode] = k.config.NodeName
	config := &runtimeapi.PodSandboxConfig{
		Metadata:     &runtimeapi.PodSandboxMetadata{Name: pod.Name, Namespace: pod.Namespace, Uid: string(pod.UID), Attempt: attempt},
		Hostname:     hostnameOf(pod, k.config.ClusterDomain),
		LogDirectory: k.logPath(pod, ""),
		Labels:       labels,
		Annotations:  map[string]string{annotationGrace: strconv.Itoa(int(podstate.Grace(pod) / time.Second))},
		Linux:        linuxSandbox(pod, f),
	}
	if pod.Spec.HostNetwork && f.containers { // they have the machine's name, and runc refuses another
		config.Hostname = ""
	}
	for name, value := range pod.Annotations {
		config.Annotations[name] = value
	}
	if domain := domainOf(pod, k.config.ClusterDomain); domain != "" && !f.containers {
		config.Annotations[annotationDomain] = domain
	}
	for p := range controller.HostPorts(pod) {
		config.PortMappings = append(config.PortMappings, &runtimeapi.PortMapping{
			Protocol:      runtimeapi.Protocol(runtimeapi.Protocol_value[string(p.Protocol)]),
			ContainerPort: p.ContainerPort, HostPort: p.Port, HostIp: p.IP,
		})
	}
	return config
}

// containerConfig is a container as CRI sees it: environment, mounts and all.
func (k *Kubelet) containerConfig(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, attempt uint32, f *features, user imageUser) (*runtimeapi.ContainerConfig, error) {
	in := envInput{pod: pod, container: spec, objects: k.lookup(ctx, pod), node: k.allocatable, file: k.volumes.file}
	services, err := k.servicesOf(ctx, pod)
	if err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	in.services = services
	env, err := in.render()
	if err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	devices, err := k.devicePlugins.Prepare(ctx, pod.UID, spec.Name)
	if err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	values := map[string]string{}
	config := &runtimeapi.ContainerConfig{
		Metadata:   &runtimeapi.ContainerMetadata{Name: spec.Name, Attempt: attempt},
		Image:      &runtimeapi.ImageSpec{Image: spec.Image, UserSpecifiedImage: spec.Image},
		WorkingDir: spec.WorkingDir,
		LogPath:    filepath.FromSlash(logFile(spec.Name, attempt)),
		Stdin:      spec.Stdin, StdinOnce: spec.StdinOnce, Tty: spec.TTY,
		Labels: map[string]string{
			labelPodName: pod.Name, labelPodNamespace: pod.Namespace, labelPodUID: string(pod.UID), labelContainerName: spec.Name,
		},
		Annotations: map[string]string{
			annotationHash: podstate.HashOf(spec), annotationSize: podstate.ResourcesHash(pod, spec),
			annotationRestart: strconv.Itoa(int(attempt)),
			annotationGrace:   strconv.Itoa(int(podstate.Grace(pod) / time.Second)),

			annotationMessagePath: spec.TerminationMessagePath, annotationMessagePolicy: string(spec.TerminationMessagePolicy),
		},
		Linux: &runtimeapi.LinuxContainerConfig{
			Resources: k.runtimeResources(pod, spec), SecurityContext: linuxSecurity(pod, spec, user, k.config.Root),
		},
	}
	if sc := config.Linux.SecurityContext; len(sc.MaskedPaths) > 0 {
		throttling, _ := filepath.Glob("/sys/devices/system/cpu/cpu*/thermal_throttle") // an error would be the pattern's
		sc.MaskedPaths = slices.Concat(sc.MaskedPaths, throttling)
	}
	for _, e := range env {
		config.Envs = append(config.Envs, &runtimeapi.KeyValue{Key: e.name, Value: []byte(e.value)})
	}
	addPluginVariables(config, devices)
	for _, e := range config.Envs {
		values[e.Key] = string(e.Value)
	}
	find := func(name string) (string, bool) { v, ok := values[name]; return v, ok }
	size := allowance{limit: maxArguments}
	if config.Command, err = size.expandAll(spec.Command, find); err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: fmt.Errorf("command: %w", err)}
	}
	if config.Args, err = size.expandAll(spec.Args, find); err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: fmt.Errorf("args: %w", err)}
	}
	if err := k.addDevices(pod, spec, config, f); err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	if config.Mounts, err = k.mounts(ctx, pod, spec, attempt, f, find); err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	if err := k.addBlockDevices(ctx, pod, spec, config, f); err != nil {
		return nil, &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	k.addPluginDevices(pod, config, devices, f)
	return config, nil
}

// start pulls, creates and starts one container. The container does not start unless created returns nil.
func (k *Kubelet) start(ctx context.Context, pod *corev1.Pod, a *podstate.Action, sandboxAttempt uint32,
	created func(id string) error,
) error {
	spec := a.Container
	f, err := k.features(ctx)
	if err != nil {
		return &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	sandboxConfig := k.sandboxConfig(pod, sandboxAttempt, f)
	if err := k.image(ctx, pod, spec.Image, spec.ImagePullPolicy, sandboxConfig); err != nil {
		return err
	}
	if err := k.imageVolumes(ctx, pod, spec, sandboxConfig); err != nil {
		return err
	}
	users, err := k.userNamespace(ctx, pod, f)
	if err == nil {
		sandboxConfig.Linux.SecurityContext.NamespaceOptions.UsernsOptions = users
		err = k.confine(ctx, pod, f, sandboxConfig)
	}
	if err != nil {
		return &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	user, err := k.userOf(ctx, pod, spec)
	if sc := securityOf(pod, spec); err == nil {
		err = checkUser(&sc, user)
	}
	if err != nil {
		return &podstate.StepError{Reason: podstate.ReasonConfig, Err: err}
	}
	if f.containers {
		defer k.volumes.loose(pod, spec.Name)
	}
	config, err := k.containerConfig(ctx, pod, spec, a.Attempt, f, user)
	if err != nil {
		return err
	}
	config.Linux.SecurityContext.NamespaceOptions.UsernsOptions = users
	for _, m := range config.Mounts { // files belong to the same numbers inside and outside
		m.UidMappings, m.GidMappings = users.GetUids(), users.GetGids()
	}
	if a.Target != "" {
		n := config.Linux.SecurityContext.NamespaceOptions
		n.Pid, n.TargetId = runtimeapi.NamespaceMode_TARGET, a.Target
	}
	if admit := k.config.AdmitPod; admit != nil {
		bounded, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
		defer cancel()
		if err := admit(bounded, pod); err != nil {
			return &podstate.StepError{Reason: podstate.ReasonCreate, Err: err}
		}
	}
	if err := k.makeLogDir(pod, spec.Name); err != nil {
		return &podstate.StepError{Reason: podstate.ReasonCreate, Err: err}
	}
	bounded, cancel := context.WithTimeout(ctx, k.config.RuntimeTimeout)
	defer cancel()
	id, err := k.runtime.CreateContainer(bounded, a.Sandbox, config, sandboxConfig)
	if err != nil {
		if slices.ContainsFunc(config.Mounts, func(m *runtimeapi.Mount) bool { return m.Image != nil }) {
			err = fmt.Errorf("%w (image volumes need containerd 2.1 or CRI-O 1.31)", err)
		}
		return &podstate.StepError{Reason: podstate.ReasonCreate, Err: err}
	}
	k.event(pod, corev1.EventTypeNormal, "Created", "Created container: %s", spec.Name)
	k.warnUnenforced(bounded, pod, spec, id)
	if err := created(id); err != nil {
		return &podstate.StepError{Reason: podstate.ReasonRun, Err: err}
	}
	if err := k.runtime.StartContainer(bounded, id); err != nil {
		return &podstate.StepError{Reason: podstate.ReasonRun, Err: err}
	}
	k.linkLog(pod, spec.Name, a.Attempt, id)
	k.event(pod, corev1.EventTypeNormal, "Started", "Started container %s", spec.Name)
	return nil
}
