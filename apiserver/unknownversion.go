package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// checkVersions returns an error if an object is stored in a version of its kind that this binary lacks. It reads only the caches.
func (s *Server) checkVersions() error {
	now := s.served.Load()
	for _, k := range now.kinds.All() {
		if err := now.cache(k).checkVersions(); err != nil {
			return err
		}
	}
	return nil
}

func (c *cache) checkVersions() error {
	if !isApplicationKind(c.kind) {
		return nil
	}
	c.mu.Lock()
	unread := c.unread
	c.mu.Unlock()

	for _, e := range unread {
		if version := c.unknownVersion(e.raw); version != "" {
			return fmt.Errorf("%s are stored in the version %s, which this binary cannot read: run one that serves that version, "+
				"or has it in Kind.Former", c.kind, version)
		}
	}
	return nil
}

// unknownVersion returns the version that a stored value has, if it is an object of the cache's kind in a version that this binary
// lacks. It returns "" for other values, such as corrupt ones.
func (c *cache) unknownVersion(value []byte) string {
	written, err := storedKind(value)
	isWritten := func(k *kind.Kind) bool { return k.GroupVersionKind() == written }
	known := isWritten(c.kind) || slices.ContainsFunc(c.kind.Former, isWritten)
	if err != nil || known || written.GroupKind() != c.kind.GroupVersionKind().GroupKind() {
		return ""
	}
	return written.Version
}

func storedKind(value []byte) (schema.GroupVersionKind, error) {
	data, err := packed.Open(nil, value)
	if err != nil {
		return schema.GroupVersionKind{}, err
	}
	if bytes.HasPrefix(data, []byte(protoenvelope.Prefix)) {
		_, written, err := protoenvelope.Open(data)
		return written, err
	}
	var written runtime.TypeMeta
	err = json.Unmarshal(data, &written)
	return written.GroupVersionKind(), err
}
