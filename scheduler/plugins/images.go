package plugins

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/scheduler"
)

// ImageLocality prefers nodes that already have a pod's container images. The score grows with the size of the images
// and with the fraction of nodes that have them, which keeps pods from piling up on the first node that pulled an
// image. The formula is the same as in kube-scheduler.
type ImageLocality struct{}

// The range of image sizes, in bytes, that affects the score.
const (
	smallImages = 23 << 20   // of a whole pod
	largeImage  = 1000 << 20 // of a container
)

// imageShares holds a pod's images, and the fraction of all nodes that has each.
type imageShares struct {
	images []string
	share  []float64
}

// Name implements scheduler.Plugin.
func (ImageLocality) Name() string { return "ImageLocality" }

// imagesOf returns the images of a pod as nodes name them, one for each container or volume.
func imagesOf(pod *corev1.Pod) (out []string) {
	add := func(name string) {
		if strings.LastIndex(name, ":") <= strings.LastIndex(name, "/") {
			name += ":latest"
		}
		out = append(out, name)
	}
	for _, containers := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range containers {
			add(containers[i].Image)
		}
	}
	for i := range pod.Spec.Volumes {
		if v := pod.Spec.Volumes[i].Image; v != nil {
			add(v.Reference)
		}
	}
	return out
}

// imageSize returns the size of an image on a node, or 0 if the node does not have it.
func imageSize(node *corev1.Node, image string) int64 {
	for i := range node.Status.Images {
		if slices.Contains(node.Status.Images[i].Names, image) {
			return node.Status.Images[i].SizeBytes
		}
	}
	return 0
}

// PreScore computes, for each of the pod's images, the fraction of nodes that have it.
func (ImageLocality) PreScore(c *scheduler.Cycle, _ []*scheduler.Target) *scheduler.Verdict {
	s := imageShares{images: imagesOf(c.Unit.Pod)}
	s.share = make([]float64, len(s.images))
	all := 0.0
	for i, t := range c.Snapshot.Targets {
		times := float64(c.Snapshot.Times(i))
		all += times
		for j, image := range s.images {
			if imageSize(t.Node, image) > 0 {
				s.share[j] += times
			}
		}
	}
	for j := range s.share {
		s.share[j] /= all
	}
	scheduler.Save(c, s)
	return nil
}

// Score implements scheduler.Score.
func (ImageLocality) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	s, _ := scheduler.Load[imageShares](c)
	if len(s.images) == 0 {
		return 0
	}
	var sum int64
	for j, image := range s.images {
		sum += int64(float64(imageSize(t.Node, image)) * s.share[j])
	}
	most := int64(largeImage * len(s.images))
	return scheduler.MaxScore * (min(max(sum, smallImages), most) - smallImages) / (most - smallImages)
}

// Group implements scheduler.Grouper.
func (ImageLocality) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	images := imagesOf(u.Pod)
	return scheduler.Grouping{Unit: strings.Join(images, " "), Target: func(t *scheduler.Target) string {
		var b []byte
		for j, image := range images {
			if size := imageSize(t.Node, image); size > 0 {
				b = fmt.Append(b, j, size, " ")
			}
		}
		return string(b)
	}}, true
}
