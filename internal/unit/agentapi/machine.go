package agentapi

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// These are not part of State, because an earlier release keeps the annotations that it does not know, but not the fields.
const (
	// MachineAnnotation is on an agent's Lease, and holds the ID of its machine. It proves nothing by itself. It decides which bindings
	// last, and whether a token without a name may have the agent's.
	MachineAnnotation = "agent.keelson.dev/machine"

	writerAnnotation = "agent.keelson.dev/writer"
)

// MachineDigest is the value of MachineAnnotation on a request to enroll. Other holders of tokens can read that request, but neither learn
// the machine's ID from it, nor use the digest for a key of their own.
func MachineDigest(machine, origin string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(machine+"/"+origin)))
}

// Writer distinguishes the processes that write one Lease. Each takes a number above Highest with its first write.
type Writer struct {
	Number  int64 // of the process that wrote last
	Highest int64 // of all that have written
}

// WriterOf returns the zero value if only an earlier release has written the Lease.
func WriterOf(l *coordinationv1.Lease) (w Writer) {
	if _, err := fmt.Sscanf(l.Annotations[writerAnnotation], "%d/%d", &w.Number, &w.Highest); err != nil {
		return Writer{}
	}
	return w
}

// SetWriter records that a process writes the Lease, and returns its number. With 0, it gets a new one.
func SetWriter(l *coordinationv1.Lease, number int64) int64 {
	highest := WriterOf(l).Highest
	if number == 0 {
		number = highest + 1 + rand.Int64N(1<<20) // so that a restored or re-created Lease does not repeat a number
	}
	metav1.SetMetaDataAnnotation(&l.ObjectMeta, writerAnnotation, fmt.Sprintf("%d/%d", number, max(number, highest)))
	return number
}

// Outranks reports whether an earlier process has written the Lease after the one with a number did. Each write is conditional on the
// version that was read, so the two have then run at the same time. Neither a delayed request nor a restore can cause that.
func (w Writer) Outranks(number int64) bool { return w.Number < number && number <= w.Highest }

const (
	// DrainLifetime is how long the name of a drained agent stays drained without an object.
	DrainLifetime = 24 * time.Hour

	drainPrefix = "drain."
)

// DrainLease returns the name of the Lease that records the drain of the agent's name. It has EvacuateLabel, and its renewTime is when
// the agent's object was found missing.
func (id ID) DrainLease() string { return drainPrefix + id.Name + "." + id.Resource }

// NameOfDrainLease is like NameOfLease, for the name of a DrainLease.
func NameOfDrainLease(lease, resource string) (name string, ok bool) {
	if rest, ok := strings.CutPrefix(lease, drainPrefix); ok {
		return NameOfLease(leasePrefix+rest, resource)
	}
	return "", false
}
