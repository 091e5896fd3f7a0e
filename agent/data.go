package agent

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Data describes a unit's lasting directory. The zero value means none. See docs/data.md.
//
// While a member of an ordered set is replaced, and while a pinned unit waits for its machine, its resources there are kept from units of
// the same or a lower priority. A suspended or sleeping unit frees them. An ephemeral agent gets no member with data.
//
// The unit is pinned to the machine's ID, so it follows Config.DataDir to a new name, once its subdirectory pki is removed. A machine that
// is offline when its data is to be removed removes it when it returns. A directory that has vanished is not created again.
type Data struct {
	// Keep gives the unit Task.DataDir. The API rejects a change of it. It cannot be removed from the template of an ordered set, not even
	// by undoing a rollout.
	//
	// A [Set] that has only Replicas cannot pass a directory on, so the API rejects Keep in it. If the directory is only a cache, give the
	// set the annotation agent.keelson.dev/disposable-data: "true".
	Keep bool

	// GiveUpAfter is how long the unit waits for a lost machine before it starts elsewhere with new data. The time counts only while other
	// agents send heartbeats. 0 means that it waits for [GiveUpData].
	//
	// A suspended or sleeping unit keeps its data until it is due to run again. An ordered set gives up data only while another member is
	// available, and not again until the last member that gave up is available. A set of one member therefore never gives up.
	GiveUpAfter time.Duration
}

// DataStatus is where a unit's lasting data is. Only the control plane writes it.
type DataStatus struct {
	// Set is the UID of the ordered or perAgent set that owns the data. It is empty for a unit's own data, and for that of a perAgent
	// set on an ephemeral agent or from an earlier release.
	Set types.UID `json:"set,omitempty"`

	// Generation identifies the directory, and increases each time the owner gets a new one. It is 0 while there is none.
	Generation int64 `json:"generation,omitempty"`

	// Agent is the name of the machine that has the directory, or is about to create it. Created means that the machine has created it.
	Agent   string `json:"agent,omitempty"`
	Created bool   `json:"created,omitempty"`

	// Pinned means that the unit runs only on that machine.
	Pinned bool `json:"pinned,omitempty"`

	// Unavailable explains why the unit cannot use its data now, such as a lost machine.
	Unavailable string `json:"unavailable,omitempty"`

	// Reason is set with Unavailable if a short wait is unlikely to help: MachineLost, MachineReplaced, MachineDrained, DataMissing, or
	// DataUndecided if there is unowned data with the unit's name. It is empty while an agent restarts, and DataMoving while the data is
	// moved to another machine.
	Reason string `json:"reason,omitempty"`
}

// awaitsFirst reports whether a unit is kept from getting a new directory.
func (d *DataStatus) awaitsFirst() bool { return d.Generation == 0 && d.Unavailable != "" }

// Data returns where the unit's lasting data is, or nil if it has none. The caller must not change it.
func (s UnitStatus) Data() *DataStatus {
	if s.Keelson == nil {
		return nil
	}
	return s.Keelson.Data
}

// GiveUpData makes a unit stop, and start on any agent with an empty directory. The old one stays on its machine, and is not used again
// unless it is adopted. It applies only to the directory in the status of unit, so a repeated call does not give up the next one.
// It also lets a unit start that has no directory, and waits because there is or may be data with its name.
// It needs the permission to update the unit, and does not wait.
func GiveUpData[U kind.Instance](ctx context.Context, c client.Client, units kind.Type[U], unit U) error {
	status, err := agentapi.LocateStatus[UnitStatus](units.Kind().GoType())
	if err != nil {
		return fmt.Errorf("agent: GiveUpData: %s: %w", units.Kind(), err)
	}
	data := status(unit).Data()
	noData := data == nil || (!data.Created && !data.awaitsFirst())
	if noData || status(unit).Ended() {
		return fmt.Errorf("agent: GiveUpData: %s has no lasting data, or has ended", unit.GetName())
	}
	request := labels.Set{agentapi.GiveUpDataAnnotation: strconv.FormatInt(data.Generation, 10)}
	if !data.Created {
		request[agentapi.GiveUpDataAnnotation] = string(unit.GetUID())
	}
	_, err = client.For(c, units).Mutate(ctx, unit.GetNamespace(), unit.GetName(), func(now U) error {
		now.SetAnnotations(labels.Merge(now.GetAnnotations(), request))
		return nil
	})
	if err != nil {
		return fmt.Errorf("agent: GiveUpData: %w", err)
	}
	return nil
}
