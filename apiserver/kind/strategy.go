package kind

import (
	"slices"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// Strategy is how a server treats objects of a kind. Every function may be nil. Functions are pure: they get
// objects that they alone hold during the call, and must neither keep them nor look anything up.
type Strategy struct {
	// Default fills what the client left out. It runs on writes, and on reads of objects that were stored before
	// a default existed.
	Default func(obj Instance)

	// Prepare makes a new object (old is nil) or a changed one ready to be stored, after defaulting and before
	// validation: clears what clients may not set, carries over what they may not change.
	Prepare func(obj, old Instance)

	// Validate reports what is wrong; old is nil on create. An empty list means valid.
	Validate func(obj, old Instance) field.ErrorList

	// NameRule is the form of metadata.name: what is wrong with a name. Nil means a DNS subdomain.
	NameRule func(name string) []string

	// PrepareStatus is Prepare for writes to the status subresource: it may put right what a status may not say. old is never nil.
	PrepareStatus func(obj, old Instance)

	// ValidateStatus is Validate for writes to the status subresource. Nil means that any status is valid.
	ValidateStatus func(obj, old Instance) field.ErrorList

	// Required reports the fields that an object has to have and the JSON that a client sent for it has not. A server asks it beside Validate, which
	// can't tell a field that was left out from the zero value of its Go type. subresource is what is written, empty for the object itself.
	Required func(sent map[string]any, subresource string) field.ErrorList

	// RequiredOnApply asks Required about the result of every server-side apply, and not only of one that creates an object.
	RequiredOnApply bool

	// Warnings are sentences for the user about an object that is valid but probably not what they want.
	Warnings func(obj, old Instance) []string

	// StatusWarnings is Warnings for writes to the status subresource.
	StatusWarnings func(obj, old Instance) []string

	// Alike reports whether all new objects that say the same as obj are as valid, whatever their names, if those are DNS labels: then a server
	// does not ask Validate and Warnings about them when they had nothing to say about obj. Empty lists and absent ones say the same. Nil
	// means never.
	Alike func(obj Instance) bool

	// Status says that the kind has a status subresource: then creating an object clears its Status, a write to the
	// object leaves Status alone, and a write to /status changes only Status and StatusMetadata.
	Status bool

	// StatusMetadata is the metadata that a write to /status replaces along with the status. Use MetadataNone for the behavior of a
	// custom resource. The zero value means that for a kind without a Go type; for any other it means labels and annotations,
	// each only if the client sent any.
	StatusMetadata Metadata

	// Generation says whether metadata.generation counts the changes of everything but metadata and status. The zero value
	// counts for kinds with Status.
	Generation Generation

	// Terminate makes an object ready to be kept when it is deleted for the first time: it may add finalizers and conditions.
	Terminate func(obj Instance)

	// Terminating refuses new objects of a kind that is being removed.
	Terminating bool

	// Deprecation is a sentence that every request in this version is warned with. Empty means none.
	Deprecation string

	// Prune removes from a decoded object of a kind without a Go type what its schema does not know, and answers the paths of
	// that. Nil keeps everything.
	Prune func(obj Instance) []string

	// Scale makes the scale subresource; nil means there is none.
	Scale *Scale

	// CreateOnUpdate lets an update of an object that is not there create it.
	CreateOnUpdate bool

	// NeedsVersion rejects updates without a resourceVersion for a type of k8s.io/api. For all other types they are always rejected.
	NeedsVersion bool

	// AnswersDeleted has clients on the network hear of a deletion by the last state of the object. False answers a Status.
	AnswersDeleted bool

	// GracePeriod answers how many seconds an object that is deleted has left; nil or 0 deletes it at once. Else it stays, with these
	// in its metadata, until whoever looks after it, as a node agent does after pods, deletes it again with a grace period of 0.
	// requested is nil when the client left the choice to the kind.
	GracePeriod func(obj Instance, requested *int64) int64

	// OrphanByDefault keeps dependents when a delete names no propagation policy. False means background.
	OrphanByDefault bool

	// Columns are printed by kubectl get; nil means name and age. The name comes first unless a column is called Name or has the format name.
	Columns []Column

	// Fields are the field selectors beside metadata.name and metadata.namespace, such as spec.nodeName.
	Fields map[string]func(Instance) string

	// IndexedField is the key of Fields that a server indexes: a list or watch that selects one value of it costs nothing for objects
	// with other values. Empty means spec.nodeName, if Fields has it. Only the stored version has an index. It also serves the
	// selector of that name in other versions, which must return the same value.
	IndexedField string

	// Claims are names that at most one object in the store may hold, such as a Service's cluster IP. The server keeps
	// them in the transaction that writes the object, and frees them with it: so there is no allocator to repair, and several servers need
	// not agree. Objects that were copied into the store past a server hold none.
	Claims func(obj Instance) []string

	// Prepaid lets an object make progress while the storage quota is full. The object counts for bytes more than its size, which pays in
	// advance for the growth of its status. covered reports whether it has paid for the status that replaces that of old. A full quota
	// then accepts that write to /status from any user but a tenant, unless it changes labels or annotations, and drops the managed fields
	// of updates. old is nil when the server needs only bytes. Only the stored version is asked. Nil means that nothing is prepaid.
	// A control plane sets its own for a kind of units.
	Prepaid func(obj, old Instance) (bytes int64, covered bool)

	// Verbs are those with which clients on the network may use the kind, of create, delete, deletecollection, get, list, patch,
	// update and watch; nil means all of them.
	Verbs []string

	// Parts are further subresources that are read as the object and write a part of it, as status does, by name: approval, resize.
	Parts map[string]Part

	// Subresources names the subresources of built-in kinds that the server implements, such as binding, eviction, log and exec.
	// For a custom kind use Handlers: a name that is only listed here responds with 404, and the server logs a warning.
	Subresources []string

	// Handlers serve custom subresources by name, such as log or restart. Unlike the other functions, they may block and do I/O.
	Handlers map[string]Handler
}

// Serves reports whether clients on the network may use the kind with a verb.
func (s *Strategy) Serves(verb string) bool { return s.Verbs == nil || slices.Contains(s.Verbs, verb) }

// Part is what a subresource writes of an object.
type Part struct {
	Take     func(into, from Instance)               // carries the part over from the client's object to a copy of the newest one; required
	Validate func(obj, old Instance) field.ErrorList // what is wrong with the outcome; nil means nothing
	Metadata Metadata                                // is carried over too, before Take; zero means none
}

// Generation is whether a server keeps metadata.generation.
type Generation uint8

// Kinds count their generations by whether they have a status that may observe one, with exceptions.
const (
	GenerationWithStatus Generation = iota // counted where there is a status subresource
	GenerationAlways                       // counted though there is none
	GenerationNever                        // not counted though there is one
)

// CountsGeneration reports whether a server keeps metadata.generation for the kind.
func (s *Strategy) CountsGeneration() bool {
	return s.Generation == GenerationAlways || s.Generation == GenerationWithStatus && s.Status
}

// Column is one column of kubectl's table.
type Column struct {
	Name        string // heading, such as Ready; kubectl upper-cases it
	Type        string // string, integer, number, boolean or date; empty means string
	Format      string // such as name; empty means none
	Description string
	Priority    int32 // 0 is always shown, more only with -o wide
	Cell        func(obj Instance, now time.Time) any

	// Additional keeps the built-in columns of a kind of units, agents or sets, which its own columns otherwise replace.
	Additional bool
}

// Scale reads and writes the replica count of a kind for its scale subresource.
type Scale struct {
	Get func(Instance) autoscalingv1.Scale // spec and status only; the server fills the metadata
	Set func(obj Instance, replicas int32)
}
