package agentapi

import (
	"encoding/json"
	"path/filepath"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// RunsSubresource of an agent's object takes a RunsRequest and returns a RunsResponse, in JSON.
	RunsSubresource = "keelson-runs"

	// EndedAfterBackup is the message of the last stop of a unit that only the backup shows as running.
	EndedAfterBackup = "the run had ended after the backup from which the control plane was restored"

	// BeganAfterBackup is the message of a unit whose run the backup does not show.
	BeganAfterBackup = "the unit continues a run that began after the restored backup"

	// RestoredCause is in the denial of a start that a restore holds back. Its message is for the unit's status.
	RestoredCause metav1.CauseType = "Restored"

	// MaxHeldRuns and MaxHeldBytes keep a RunsRequest within the limit of a request's body. An agent stops the runs beyond them.
	MaxHeldRuns  = 1024
	MaxHeldBytes = 2 << 20

	// MaxResults limits the results in a RunsRequest.
	MaxResults = 64
)

// BindingID identifies one placement of a unit. It is a valid name of a file.
func BindingID(uid types.UID, fence int64) string {
	return filepath.Base(string(uid)) + "." + strconv.FormatInt(fence, 10)
}

// RunsRequest lists the runs and bindings that an agent cannot reconcile with its units. The agent repeats it while there are any, and
// sends one after each restore.
type RunsRequest struct {
	Held    []HeldRun      `json:"held,omitempty"`
	Waiting []WaitingStart `json:"waiting,omitempty"`

	// Claimed has the bindings whose units the machine knows as claimed, although they lack the label.
	Claimed []string `json:"claimed,omitempty"`

	// Admitted has the other bindings that use resources of the machine, and InUse the names of the directories of all runs.
	Admitted []string `json:"admitted,omitempty"`
	InUse    []string `json:"inUse,omitempty"`

	// Results are sent in requests of their own, before the agent reports its data.
	Results []Result `json:"results,omitempty"`
}

// Result is how a binding of a job has ended.
type Result struct {
	Resource   string          `json:"resource"`
	APIVersion string          `json:"apiVersion"`
	Namespace  string          `json:"namespace,omitempty"`
	Name       string          `json:"name"`
	UID        types.UID       `json:"uid"`
	Array      types.UID       `json:"array,omitempty"`
	Status     json.RawMessage `json:"status"` // including the application's fields
}

// HeldRun is a run whose binding has vanished.
type HeldRun struct {
	Resource string          `json:"resource"`
	Unit     json.RawMessage `json:"unit"`               // as the agent last knew it
	Cluster  uint64          `json:"cluster,omitempty"`  // Acknowledgment.Restored when the binding was last confirmed
	Unneeded time.Duration   `json:"unneeded,omitempty"` // since it vanished, or last got the verdict RunAwaited
	Stopping bool            `json:"stopping,omitempty"`
}

// WaitingStart is a binding that asks whether it may continue towards its first start.
type WaitingStart struct {
	Binding  string        `json:"binding"`
	Prepares bool          `json:"prepares,omitempty"` // it takes nothing from a run yet, and asks again before it does
	Revived  bool          `json:"revived,omitempty"`  // it has started before, but the machine has no trace of that
	Waited   time.Duration `json:"waited,omitempty"`

	// Admitted means that it takes nothing from a run any more. It asks whether the API would allow its start, which has been denied, and
	// whether it may have the data of Writer.
	Admitted bool        `json:"admitted,omitempty"`
	Writer   *DataWriter `json:"writer,omitempty"`
}

// RunsResponse holds the control plane's decisions, by binding. Bindings that it omits are unchanged.
type RunsResponse struct {
	Runs   map[string]RunVerdict   `json:"runs,omitempty"`
	Starts map[string]StartVerdict `json:"starts,omitempty"`

	// Undecided means that all of them wait for an operator, so that the agent need not ask often.
	Undecided bool `json:"undecided,omitempty"`
}

// RunVerdict is the decision about a HeldRun.
type RunVerdict string

// The values of RunVerdict.
const (
	RunUnbound  RunVerdict = "Unbound"  // it stops, and no restore is the cause
	RunReleased RunVerdict = "Released" // it stops
	RunAwaited  RunVerdict = "Awaited"  // it continues until its replacement may start
	RunBound    RunVerdict = "Bound"    // the control plane has its binding
)

// StartVerdict is the response to a WaitingStart.
type StartVerdict struct {
	Wait     string `json:"wait,omitempty"`     // why it may not continue
	Restored bool   `json:"restored,omitempty"` // the binding is from a backup
	StandIn  string `json:"standIn,omitempty"`  // the binding of a held run that serves the dials of its set meanwhile

	// Addresses are those of the held run that still is this member of an ordered set. Its peers need them to become ready.
	Addresses map[string]string `json:"addresses,omitempty"`
}

// ScheduledAnnotation has the time for which a schedule has created a run. Package cron sets it, and does not link this package.
const ScheduledAnnotation = "cron.keelson.dev/scheduled-at"
