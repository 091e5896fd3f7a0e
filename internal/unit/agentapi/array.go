package agentapi

const (
	// ArrayAnnotation is on each unit of an array, and holds the unit's desired state: Running, Suspended or Canceled. The latter two
	// override the unit's Needs.
	ArrayAnnotation = "agent.keelson.dev/array"

	// RecordFinalizer keeps a unit of an array until the array's status has its result.
	RecordFinalizer = "agent.keelson.dev/record"
)

// The condition types of an array that has ended. It has one of them.
const (
	Complete = "Complete"
	Failed   = "Failed"
)

// The reasons of an array's conditions, in addition to Complete.
const (
	Running       = "Running"
	Suspended     = "Suspended"
	Canceling     = "Canceling"
	Canceled      = "Canceled"
	Failing       = "Failing"
	IndexesFailed = "IndexesFailed"
)

// InArray reports whether the annotations are those of a unit that an array has created.
func InArray(annotations map[string]string) bool { return annotations[ArrayAnnotation] != "" }
