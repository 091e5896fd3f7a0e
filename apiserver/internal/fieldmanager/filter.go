package fieldmanager

import (
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// filterOf keeps the fields that writes through a subresource may own; nil keeps all. Source: GetResetFields of kube-apiserver's strategies.
func filterOf(k *kind.Kind, subresource string) fieldpath.Filter {
	if f := specialFilter(k, subresource); f != nil {
		return f
	}
	switch {
	case subresource == subStatus && k.Custom != nil:
		return except(fieldpath.MakePathOrDie("metadata"), fieldpath.MakePathOrDie("spec"))
	case subresource == subStatus:
		var owned []*fieldpath.SetMatcher // In alphabetical order: merging unsorted matchers loses some.
		for _, name := range []string{"annotations", "deletionGracePeriodSeconds", "deletionTimestamp", "finalizers", "generateName", "labels", "name", "ownerReferences"} {
			// The name is never owned in the end. Without it, an apply that gives up its last label would remove all of the metadata.
			if statusOwns(k, name) || name == "name" {
				owned = append(owned, fieldpath.MakePrefixMatcherOrDie("metadata", name))
			}
		}
		return fieldpath.NewIncludeMatcherFilter(append(owned, fieldpath.MakePrefixMatcherOrDie("status"))...)
	case k.Status && (subresource == "" || subresource == "finalize"):
		return except(fieldpath.MakePathOrDie("status"))
	}
	return nil
}

// specialFilter returns the filter of a subresource that writes less than a whole spec or status, and nil for any other.
func specialFilter(k *kind.Kind, subresource string) fieldpath.Filter {
	switch {
	case subresource == "" && k.Is(kind.CertificateSigningRequest.Kind()):
		return except(fieldpath.MakePathOrDie("spec"), fieldpath.MakePathOrDie("status"))
	case subresource == subStatus && k.Is(kind.CertificateSigningRequest.Kind()):
		return except(fieldpath.MakePathOrDie("spec"), fieldpath.MakePathOrDie("status", "conditions"))
	case subresource == "approval" && k.Is(kind.CertificateSigningRequest.Kind()):
		return except(fieldpath.MakePathOrDie("spec"), fieldpath.MakePathOrDie("status", "certificate"))
	}
	return nil
}

func except(paths ...fieldpath.Path) fieldpath.Filter {
	return fieldpath.NewExcludeSetFilter(fieldpath.NewSet(paths...))
}

// statusOwns reports whether a write to the status subresource may own a field of metadata.
func statusOwns(k *kind.Kind, name string) bool {
	fields := k.StatusWrites()
	switch name {
	case "labels":
		return fields&kind.MetadataLabels != 0
	case "annotations":
		return fields&kind.MetadataAnnotations != 0
	case "finalizers":
		return fields&kind.MetadataFinalizers != 0
	case "ownerReferences", "deletionTimestamp":
		return fields&kind.MetadataOwnerReferences != 0
	case "generateName", "deletionGracePeriodSeconds": // A kind that writes nothing else changes it without tracking it.
		return fields&kind.MetadataGenerateName != 0 && fields != kind.MetadataGenerateName
	}
	return false
}
