package apiserver

import (
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// statusOnly returns old with the status of obj, and with the metadata of obj that the kind's status subresource writes.
func (c *call) statusOnly(obj, old kind.Instance) kind.Instance {
	var out kind.Instance
	if c.kind.IsDynamic() {
		out = c.kind.Copy(old)
	} else {
		out = kind.Shallow(old) // The status is replaced and field sets are immutable, so neither is copied.
		clearStatus(out)
		out.SetManagedFields(nil)
		out = c.kind.Copy(out)
		out.SetManagedFields(slices.Clone(old.GetManagedFields()))
	}
	kind.SetStatus(out, obj)
	fields := c.kind.StatusWrites()
	if c.kind.StatusMetadata == 0 { // By default, a client may send the status alone.
		if obj.GetLabels() == nil {
			fields &^= kind.MetadataLabels
		}
		if obj.GetAnnotations() == nil {
			fields &^= kind.MetadataAnnotations
		}
	}
	takeMetadata(out, obj, fields)
	if strategyOf(c.kind).statusDeletes {
		out.SetDeletionTimestamp(obj.GetDeletionTimestamp())
	}
	return out
}

// takeMetadata moves fields of metadata from one object to another. It also moves the immutable fields that kube-apiserver's strategies leave
// unprotected along with them, so that validation rejects a change to those.
func takeMetadata(into, from kind.Instance, fields kind.Metadata) {
	if fields&kind.MetadataLabels != 0 {
		into.SetLabels(from.GetLabels())
	}
	if fields&kind.MetadataAnnotations != 0 {
		into.SetAnnotations(from.GetAnnotations())
	}
	if fields&kind.MetadataFinalizers != 0 {
		into.SetFinalizers(from.GetFinalizers())
	}
	if fields&kind.MetadataOwnerReferences != 0 {
		into.SetOwnerReferences(from.GetOwnerReferences())
		into.SetDeletionTimestamp(from.GetDeletionTimestamp())
	}
	if fields&kind.MetadataGenerateName != 0 {
		into.SetGenerateName(from.GetGenerateName())
		into.SetUID(from.GetUID())
		into.SetDeletionGracePeriodSeconds(from.GetDeletionGracePeriodSeconds())
	}
}

// confine drops the changes of obj that the request's subresource does not write.
func (c *call) confine(obj, old kind.Instance) kind.Instance {
	if c.req.Subresource == subStatus {
		return c.statusOnly(obj, old)
	}
	part, ok := c.kind.Parts[c.req.Subresource]
	if !ok {
		return obj
	}
	into := c.kind.Copy(old)
	takeMetadata(into, obj, part.Metadata)
	part.Take(into, obj)
	return into
}
