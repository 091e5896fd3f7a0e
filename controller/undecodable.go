package controller

import (
	"fmt"
	"maps"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

// setAside takes a version of an object from the stream, and reports whether it is a placeholder that readers must not see. They keep the
// last version that was decoded, if there is one. The caller holds the lock.
func (c *cache) setAside(obj kind.Instance, deleted bool) bool {
	key := KeyOf(obj)
	hidden := !c.showsPlaceholders && undecodable.Is(obj)
	was := c.placeholders[key]
	switch {
	case hidden && !deleted:
		c.placeholders[key] = obj
		if was == nil || was.GetUID() != obj.GetUID() || was.GetGeneration() != obj.GetGeneration() {
			c.untoldPlaceholders = append(c.untoldPlaceholders, key)
		}
	case was != nil:
		delete(c.placeholders, key)
		c.untoldPlaceholders = append(c.untoldPlaceholders, key)
	}
	return hidden
}

// setAsideAll is setAside for a whole list. It returns the objects that readers are to see.
func (c *cache) setAsideAll(objs []kind.Instance) []kind.Instance {
	c.mu.Lock()
	defer c.mu.Unlock()
	gone := maps.Clone(c.placeholders)
	shown := make([]kind.Instance, 0, len(objs))
	for _, obj := range objs {
		delete(gone, KeyOf(obj))
		if !c.setAside(obj, false) {
			shown = append(shown, obj)
		} else if last, ok := c.objects.Get(entry{key: KeyOf(obj)}); ok && last.obj.GetUID() == obj.GetUID() {
			shown = append(shown, last.obj)
		}
	}
	for _, obj := range gone {
		c.setAside(obj, true)
	}
	return shown
}

// placeholder returns nil unless the latest version of an object has been set aside.
func (c *cache) placeholder(key Key) kind.Instance {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.placeholders[key]
}

// hiddenDependent returns the placeholder of an object that has an owner, and of which readers see no version. It returns nil if there is
// none.
func (c *cache) hiddenDependent(owner types.UID) kind.Instance {
	c.mu.RLock()
	defer c.mu.RUnlock()
	isOwner := func(ref metav1.OwnerReference) bool { return ref.UID == owner }
	for key, obj := range c.placeholders {
		if _, shown := c.objects.Get(entry{key: key}); !shown && slices.ContainsFunc(obj.GetOwnerReferences(), isOwner) {
			return obj
		}
	}
	return nil
}

// onUndecodable calls f with the keys that cannot be decoded now, and with each key for which that changes. It may repeat a key.
func (i *informer) onUndecodable(f func(Key)) {
	i.mu.Lock()
	i.placeholderHandlers = append(i.placeholderHandlers, f)
	i.mu.Unlock()
	i.cache.mu.RLock()
	keys := slices.Collect(maps.Keys(i.cache.placeholders))
	i.cache.mu.RUnlock()
	for _, key := range keys {
		f(key)
	}
}

// tellUndecodable logs an object that has become undecodable, and tells the handlers about it or its recovery.
func (i *informer) tellUndecodable(key Key) {
	if obj := i.cache.placeholder(key); obj != nil {
		i.logger.Warn("informer cannot decode an object, and follows the others", zap.Error(undecodable.Reason(i.kind, obj)))
	}
	i.mu.Lock()
	handlers := i.placeholderHandlers
	i.mu.Unlock()
	for _, f := range handlers {
		f(key)
	}
}

// decodeErrorSource is implemented by the watchers of an in-process server, which omit the objects that the server itself cannot decode.
type decodeErrorSource interface {
	DecodeError(namespace, name string) error
}

// decodeError returns an error if an object exists, but the informer lacks its latest version because that cannot be decoded.
func (i *informer) decodeError(key Key) error {
	if obj := i.cache.placeholder(key); obj != nil {
		return undecodable.Reason(i.kind, obj)
	}
	if _, exists := i.cache.get(key); exists {
		return nil
	}
	i.mu.Lock()
	local, ok := i.watcher.(decodeErrorSource)
	i.mu.Unlock()
	if !ok {
		return nil
	}
	return local.DecodeError(key.Namespace, key.Name)
}

// reportUndecodable records an event about an object of the controller's kind that cannot be decoded. Once the object can be decoded or is
// deleted, a reconcile that was held back is due immediately.
func (c *Controller) reportUndecodable(key Key) {
	if obj := c.objects.cache.placeholder(key); obj != nil {
		const format = "The controller leaves the object alone until it is corrected or the controller is upgraded: %v"
		c.manager.Recorder(c.name).Event(obj, corev1.EventTypeWarning, "FailedDecode", format, undecodable.Reason(c.objects.kind, obj))
		return
	}
	if c.loop.Status(key).Err != nil {
		c.loop.Add(key, Causes{{Reason: Retried}})
	}
}

// checkDecoded returns an error if the reconciler would treat an object that cannot be decoded as deleted, or act on an outdated version of
// it. That applies to the key's object, and to those of its owners and dependents that the controller watches.
func (c *Controller) checkDecoded(key Key) error {
	if c.objects == nil {
		return nil
	}
	if err := c.objects.decodeError(key); err != nil {
		return Reported(err)
	}
	obj, exists := c.objects.cache.get(key)
	if !exists {
		return nil
	}
	for _, i := range c.watched {
		if dependent := i.cache.hiddenDependent(obj.GetUID()); dependent != nil {
			return fmt.Errorf("read a dependent: %w", undecodable.Reason(i.kind, dependent))
		}
	}
	for _, ref := range obj.GetOwnerReferences() {
		ownerKind := schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).GroupKind()
		for _, i := range c.watched {
			if i.kind.GroupVersionKind().GroupKind() != ownerKind {
				continue
			}
			owner := Key{Name: ref.Name}
			if i.kind.Namespaced {
				owner.Namespace = key.Namespace
			}
			if _, shown := i.cache.get(owner); shown {
				continue
			}
			if err := i.decodeError(owner); err != nil {
				return fmt.Errorf("read the owner: %w", err)
			}
		}
	}
	return nil
}
