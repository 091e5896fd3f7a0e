package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// payload collects the files of one volume.
type payload struct {
	volumes *volumes
	ctx     context.Context
	pod     *corev1.Pod
	objects lookup
	volume  string
	files   volume.Files
	size    allowance
	again   time.Time

	group      int            // the pod's fsGroup; negative: none
	owners     map[string]int // of files that do not belong to the kubelet's user
	credential bool           // the current source is a token, a trust bundle or a certificate
}

func (p *payload) add(name string, data []byte, m fs.FileMode) error {
	if err := p.size.take(len(name) + len(data) + perFile); err != nil {
		return err
	}
	if !slices.Contains(strings.Split(name, "/"), "..") { // Check rejects those
		name = path.Clean(name)
	}
	if err := volume.Check(name); err != nil {
		return err
	}
	if p.credential {
		if user := soleUser(p.pod); user >= 0 {
			m, p.owners[name] = 0o600, user
		} else if p.group >= 0 {
			m = 0o600 // the fsGroup gets read access on top of this
		}
	}
	p.files[name] = volume.File{Data: data, Mode: m}
	return nil
}

// soleUser returns the runAsUser that all containers of a pod share. It is negative if there is none, or if the kubelet cannot change the
// owner of files.
func soleUser(pod *corev1.Pod) int {
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	for i := range pod.Spec.EphemeralContainers {
		containers = append(containers, corev1.Container(pod.Spec.EphemeralContainers[i].EphemeralContainerCommon))
	}
	user := -1
	for i := range containers {
		own := securityOf(pod, &containers[i]).RunAsUser
		noCommonUser := own == nil || (i > 0 && int(*own) != user)
		if noCommonUser || os.Geteuid() != 0 {
			return -1
		}
		user = int(*own)
	}
	return user
}

// keys adds the entries of data that items select, or all of them.
func (p *payload) keys(what string, data map[string][]byte, items []corev1.KeyToPath, opt bool, m fs.FileMode) error {
	if len(items) == 0 {
		for k, d := range data {
			if err := p.add(k, d, m); err != nil {
				return err
			}
		}
		return nil
	}
	for _, item := range items {
		d, ok := data[item.Key]
		if !ok && opt {
			continue
		}
		if !ok {
			return fmt.Errorf("%s has no key %q: %w", what, item.Key, errAbsent)
		}
		im := m
		if item.Mode != nil {
			im = mode(item.Mode)
		}
		if err := p.add(item.Path, d, im); err != nil {
			return err
		}
	}
	return nil
}

func (p *payload) configMap(name string, items []corev1.KeyToPath, opt bool, m fs.FileMode) error {
	cm, err := p.objects.ConfigMap(name)
	if errors.Is(err, errAbsent) && opt {
		return nil
	}
	if err != nil {
		return err
	}
	data := map[string][]byte{}
	pick := func(key string) {
		if b, ok := cm.BinaryData[key]; ok {
			data[key] = b
		} else if s, ok := cm.Data[key]; ok && data[key] == nil {
			data[key] = []byte(s)
		}
	}
	for _, item := range items { // Many sources may name one ConfigMap, so each copies only its own keys.
		pick(item.Key)
	}
	if len(items) == 0 {
		for key := range cm.Data {
			pick(key)
		}
		maps.Copy(data, cm.BinaryData)
	}
	return p.keys("configmap "+name, data, items, opt, m)
}

func (p *payload) secret(name string, items []corev1.KeyToPath, opt bool, m fs.FileMode) error {
	s, err := p.objects.Secret(name)
	if errors.Is(err, errAbsent) && opt {
		return nil
	}
	if err != nil {
		return err
	}
	return p.keys("secret "+name, s.Data, items, opt, m)
}

func (p *payload) downward(items []corev1.DownwardAPIVolumeFile, m fs.FileMode) error {
	for i := range items {
		item, im := &items[i], m
		if item.Mode != nil {
			im = mode(item.Mode)
		}
		var value string
		var err error
		switch {
		case item.FieldRef != nil:
			value, err = fieldValue(p.pod, item.FieldRef.FieldPath)
		case item.ResourceFieldRef != nil:
			value, err = resourceValue(p.pod, nil, item.ResourceFieldRef, p.volumes.node)
		default:
			err = errors.New("want fieldRef or resourceFieldRef")
		}
		if err != nil {
			return fmt.Errorf("file %q: %w", item.Path, err)
		}
		if err := p.add(item.Path, []byte(value), im); err != nil {
			return err
		}
	}
	return nil
}

func (p *payload) projected(src *corev1.ProjectedVolumeSource) error {
	m := mode(src.DefaultMode)
	for i := range src.Sources {
		s := &src.Sources[i]
		p.credential = s.ServiceAccountToken != nil || s.ClusterTrustBundle != nil || s.PodCertificate != nil
		var err error
		switch {
		case s.ConfigMap != nil:
			err = p.configMap(s.ConfigMap.Name, s.ConfigMap.Items, optional(s.ConfigMap.Optional), m)
		case s.Secret != nil:
			err = p.secret(s.Secret.Name, s.Secret.Items, optional(s.Secret.Optional), m)
		case s.DownwardAPI != nil:
			err = p.downward(s.DownwardAPI.Items, m)
		case s.ServiceAccountToken != nil:
			err = p.token(s.ServiceAccountToken, m)
		case s.ClusterTrustBundle != nil:
			err = p.trustBundle(s.ClusterTrustBundle, m)
		case s.PodCertificate != nil:
			err = p.certificate(i, s.PodCertificate, m)
		default:
			err = errors.New("this agent projects configMap, secret, downwardAPI, serviceAccountToken, clusterTrustBundle and podCertificate only")
		}
		if err != nil {
			return fmt.Errorf("source %d: %w", i+1, err)
		}
	}
	return nil
}

func (p *payload) token(src *corev1.ServiceAccountTokenProjection, m fs.FileMode) error {
	t, err := p.volumes.token(p.ctx, p.pod, path.Join(p.volume, src.Path), src)
	if err != nil {
		return err
	}
	p.again = podstate.Earliest(p.again, t.renewAt)
	return p.add(src.Path, []byte(t.value), m)
}
