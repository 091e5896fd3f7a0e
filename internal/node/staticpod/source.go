package staticpod

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxSize is the size of the largest file that is read.
const maxSize = 10 << 20

// Source is a directory of manifests, or a single file.
type Source struct {
	path, node string
	manifests  map[string]*manifest // by path
}

// manifest is the content of a file when it was last read.
type manifest struct {
	data []byte
	err  error         // of decoding data
	pods []*corev1.Pod // of the last data without an error
}

// NewSource returns the source of a node's pods at path, which need not exist.
func NewSource(path, node string) *Source { return &Source{path: path, node: node} }

// Pods returns the pods of all files, and a joined error with the path and the reason for each file that cannot be used. A file that was valid earlier
// keeps its pods until it is valid again or removed, so that a typo or a half-written file stops nothing. Callers must not modify the pods.
func (s *Source) Pods() ([]*corev1.Pod, error) {
	paths, err := s.list()
	errs := []error{err}
	if err != nil {
		paths = slices.Sorted(maps.Keys(s.manifests))
	}
	var pods []*corev1.Pod
	manifests, definedIn := map[string]*manifest{}, map[string]string{}
	for _, path := range paths {
		m := cmp.Or(s.manifests[path], &manifest{})
		manifests[path] = m
		if err := m.load(path, s.node); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", path, flat{err}))
		}
		for _, pod := range m.pods {
			name := pod.Namespace + "/" + pod.Name
			if first, ok := definedIn[name]; ok {
				errs = append(errs, fmt.Errorf("%s: pod %s is already defined in %s", path, name, first))
				continue
			}
			definedIn[name] = path
			pods = append(pods, pod)
		}
	}
	s.manifests = manifests
	return pods, errors.Join(errs...)
}

// flat hides the errors that an error is joined from, so that each file has one entry in the error of Pods.
type flat struct{ error }

// list returns the paths of the manifests in order.
func (s *Source) list() ([]string, error) {
	info, err := os.Stat(s.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case !info.IsDir():
		return []string{s.path}, nil
	}
	entries, err := os.ReadDir(s.path)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") && !e.IsDir() {
			paths = append(paths, filepath.Join(s.path, e.Name()))
		}
	}
	return paths, nil
}

func (m *manifest) load(path, node string) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular(): // reading a FIFO would block
		return errors.New("not a regular file")
	case info.Size() > maxSize:
		return fmt.Errorf("the file has %d bytes, want at most %d", info.Size(), maxSize)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if m.data == nil || !bytes.Equal(data, m.data) {
		var pods []*corev1.Pod
		m.data = data
		if pods, m.err = decode(data, node); m.err == nil {
			m.pods = pods
		}
	}
	return m.err
}

func decode(data []byte, node string) ([]*corev1.Pod, error) {
	kinds, err := kind.NewSet(builtin.Kinds()...)
	if err != nil {
		return nil, err
	}
	objects, sources, err := kinds.DecodePartial(data)
	if err != nil {
		return nil, err
	}
	if len(objects) == 0 {
		return nil, errors.New("the file is empty, want a Pod")
	}
	var pods []*corev1.Pod
	for i, o := range objects {
		pod, ok := o.Object.(*corev1.Pod)
		if !ok {
			return nil, fmt.Errorf("kind is %s, want Pod", o.Kind.Name)
		}
		if pod.Name == "" {
			return nil, errors.New("metadata.name is required")
		}
		uid, err := hash(sources[i], node)
		if err != nil {
			return nil, err
		}
		name := pod.Name
		pod.ObjectMeta = metav1.ObjectMeta{
			Namespace: cmp.Or(pod.Namespace, metav1.NamespaceDefault), Name: name + "-" + node, UID: uid, Labels: pod.Labels, Annotations: pod.Annotations,
		}
		pod.Spec.NodeName = node
		if err := admit(o.Kind, pod); err != nil {
			return nil, fmt.Errorf("pod %s: %w", name, err)
		}
		pods = append(pods, pod)
	}
	return pods, nil
}

// hash derives a UID from a manifest in JSON. It does not hash the Go value, whose fields and defaults change with releases.
func hash(source []byte, node string) (types.UID, error) {
	var value any
	if err := json.Unmarshal(source, &value); err != nil {
		return "", err
	}
	canonical, err := json.Marshal([]any{node, value})
	sum := sha256.Sum256(canonical)
	return types.UID(hex.EncodeToString(sum[:16])), err
}

// admit defaults and validates a pod.
func admit(k *kind.Kind, pod *corev1.Pod) error {
	k.Default(pod)
	k.Prepare(pod, nil)
	errs := validation.ValidateObjectMeta(&pod.ObjectMeta, true, validation.NameIsDNSSubdomain, field.NewPath("metadata"))
	if errs = append(errs, k.Validate(pod, nil)...); len(errs) > 0 {
		return errs.ToAggregate()
	}
	if what := authz.Refers(pod); what != "" {
		return fmt.Errorf("static pods may not reference %s", what)
	}
	for _, class := range builtin.SystemPriorityClasses() { // other classes are in the API
		if class.Name == pod.Spec.PriorityClassName && pod.Spec.Priority == nil {
			pod.Spec.Priority = &class.Value
		}
	}
	return nil
}
