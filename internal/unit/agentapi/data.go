package agentapi

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// DataSubresource of an agent's object takes a DataRequest and returns a DataResponse, in JSON.
	DataSubresource = "keelson-data"

	// GiveUpDataAnnotation on a unit gives up its data, if that has the generation in the value. With the unit's UID as the value, it
	// lets a unit without a directory start empty, although there is or may be data with its name.
	GiveUpDataAnnotation = "agent.keelson.dev/give-up-data"

	// MaxDataBatch limits each list in a DataRequest or DataResponse.
	MaxDataBatch = 256

	// MaxReportedData limits the directories that an agent reports, and that the control plane records only because of a report.
	MaxReportedData = 4096
)

// The values of agent.DataStatus.Reason, in addition to unitstate.ReasonDataMissing.
const (
	MachineLost     = "MachineLost"
	MachineReplaced = "MachineReplaced"
	MachineDrained  = "MachineDrained"
	DataUndecided   = "DataUndecided" // there is unowned data with the unit's name
)

// ReturnAdvice explains how a machine gets its name and data back after MachineReplaced.
const ReturnAdvice = "if the machine has only started without its disk, stop its agent, mount the disk, " +
	"remove only the subdirectory pki of the data directory, and join with a token for the same name"

// MoveAdvice explains how units leave a drained machine with their data.
const MoveAdvice = `"drain --move-data" or "data move" takes a unit to another machine with its data`

// BackupAdvice explains how a unit gets back data that is lost.
const BackupAdvice = `"data recover" brings back a backup of the directory, and "data import" an export`

// DataUnavailableCause is in the error of a dial to a unit that waits for its data. Its message is agent.DataStatus.Reason.
// It is also in the denial of a start that must wait for the reports of agents after a restore.
const DataUnavailableCause metav1.CauseType = "DataUnavailable"

// DataOwner is a unit, or a member of an ordered set. A member is identified by its unit's name, which ends with the index. So no two units
// have the same owner at once, and no annotation gives a unit the data of another name or namespace.
//
// The unit of a perAgent set is a member too, because release 2ca0ad0b keeps the data of such units. It gets its predecessor's data by a
// DataTransfer.
type DataOwner struct {
	Resource  string    `json:"resource"` // of the unit
	Namespace string    `json:"namespace,omitempty"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"` // of the unit, or of a member's set
	Member    bool      `json:"member,omitempty"`
}

// DataOwnerOf returns the owner of a unit's data. set is empty unless the unit is a member.
func DataOwnerOf(resource string, unit metav1.Object, set types.UID) DataOwner {
	o := DataOwner{Resource: resource, Namespace: unit.GetNamespace(), Name: unit.GetName(), UID: unit.GetUID()}
	if set != "" {
		o.UID, o.Member = set, true
	}
	return o
}

// ID returns an identifier that is a valid file name and object name, whatever the fields hold.
func (o DataOwner) ID() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q%t", o.Resource, o.Namespace, o.Name, o.UID, o.Member))
	return hex.EncodeToString(sum[:12])
}

// DataDirectory identifies one directory of lasting data. An owner that starts with new data gets a greater generation, also across a
// restore, so no directory is ever mistaken for another.
type DataDirectory struct {
	Owner      DataOwner `json:"owner"`
	Generation int64     `json:"generation"`
}

// Name returns the name of the directory on its machine, which is also its ID in commands.
func (d DataDirectory) Name() string { return d.Owner.ID() + "-" + strconv.FormatInt(d.Generation, 10) }

// Valid reports whether the fields are within the limits for the names that they hold.
func (d DataDirectory) Valid() bool {
	o := d.Owner
	return d.Generation > 0 && o.Name != "" && len(o.Name) <= 253 && len(o.Namespace) <= 63 && o.UID != "" && len(o.UID) <= 64
}

// DataRequest is an agent's report about its lasting data.
type DataRequest struct {
	// Open is the directory of a unit that is about to use it. If it is Absent, the agent asks whether it may create it. Otherwise the
	// control plane records it.
	Open   *DataDirectory `json:"open,omitempty"`
	Absent bool           `json:"absent,omitempty"`

	// Transfers means that the agent would follow DataResponse.Transfer for the absent directory.
	Transfers bool `json:"transfers,omitempty"`

	// Offered is the greater generation to which a move has begun to copy Open, or 0. The store has then lost that move.
	Offered int64 `json:"offered,omitempty"`

	// Empty lists directories without a file or a running unit. The control plane orders the removal of those without an owner.
	Empty []DataDirectory `json:"empty,omitempty"`

	// Found is a part of the directories on the machine, and the last one if Complete is set.
	Found    []DataDirectory `json:"found,omitempty"`
	Complete bool            `json:"complete,omitempty"`

	// Names lists the names of all directories, in the last part of a report to a restored cluster. It is nil if they are not known.
	Names []string `json:"names,omitzero"`

	// Surrendered has directories that would otherwise be in Found. They are reported first.
	Surrendered []SurrenderedData `json:"surrendered,omitempty"`

	// Removed confirms removal orders.
	Removed []DataDirectory `json:"removed,omitempty"`
}

// DataResponse is the response to a DataRequest.
type DataResponse struct {
	// Missing means that the absent directory has existed, and must not be created again.
	Missing bool `json:"missing,omitempty"`

	// Transfer means that the absent directory still has an earlier name. The agent renames it, and opens it again.
	Transfer *DataTransfer `json:"transfer,omitempty"`

	// Remove lists the directories to remove. An agent removes lasting data only on such an order.
	Remove []DataDirectory `json:"remove,omitempty"`
}
