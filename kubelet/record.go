package kubelet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// recordsDir, below the kubelet's root, holds one file per pod, named after its UID.
const recordsDir = "records"

// record is the stored state of a pod's containers, in case the runtime forgets them before the API server has their status. It is written
// before a container that must not run twice starts, when such a container exits, and by StopPods.
type record struct {
	Containers []recordedContainer `json:"containers"`
	Attempts   map[string]uint32   `json:"attempts,omitempty"` // as in observed
}

type recordedContainer struct {
	ID          string    `json:"id"`
	Sandbox     string    `json:"sandbox,omitempty"`
	Name        string    `json:"name"`
	Attempt     uint32    `json:"attempt"`
	Image       string    `json:"image,omitempty"`
	ImageID     string    `json:"imageID,omitempty"`
	Started     time.Time `json:"started,omitzero"`
	Finished    time.Time `json:"finished,omitzero"`
	Exited      bool      `json:"exited,omitempty"`
	ExitCode    int32     `json:"exitCode,omitempty"`
	Reason      string    `json:"reason,omitempty"`
	Message     string    `json:"message,omitempty"`
	MessageRead bool      `json:"messageRead,omitempty"`
	Interrupted bool      `json:"interrupted,omitempty"`
	Replaced    bool      `json:"replaced,omitempty"`
}

func recordFile(uid string) string { return path.Join(recordsDir, uid) }

// saveRecord durably stores the containers that have been started.
func saveRecord(root *os.Root, uid string, o *podstate.Observed) error {
	r := record{Attempts: o.Attempts}
	for i := range o.Containers {
		if c := &o.Containers[i]; c.State != podstate.StateCreated {
			r.Containers = append(r.Containers, recordedContainer{
				ID: c.ID, Sandbox: c.Sandbox, Name: c.Name, Attempt: c.Attempt, Image: c.Image, ImageID: c.ImageID,
				Started: c.Started, Finished: c.Finished,
				Exited: c.State == podstate.StateExited, ExitCode: c.ExitCode, Reason: c.Reason, Message: c.Message, MessageRead: c.Heard,
				Interrupted: c.Interrupted, Replaced: c.Replaced,
			})
		}
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := files.MkdirAllIn(root, recordsDir, 0o700); err != nil {
		return err
	}
	return files.Replace(root, recordFile(uid), data, 0o600)
}

// loadRecord returns the containers and attempts that saveRecord stored. A pod without a record has none.
func loadRecord(root *os.Root, uid string) (podstate.Observed, error) {
	data, err := root.ReadFile(recordFile(uid))
	if errors.Is(err, fs.ErrNotExist) {
		return podstate.Observed{}, nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return podstate.Observed{}, fmt.Errorf("read %s in %s: %w", recordFile(uid), root.Name(), err)
	}
	o := podstate.Observed{Attempts: r.Attempts}
	for i := range r.Containers {
		rc := &r.Containers[i]
		c := podstate.Container{
			ID: rc.ID, Sandbox: rc.Sandbox, Name: rc.Name, Attempt: rc.Attempt, State: podstate.StateRunning,
			Image: rc.Image, ImageID: rc.ImageID,
			Started: rc.Started, Finished: rc.Finished, ExitCode: rc.ExitCode, Reason: rc.Reason, Message: rc.Message,
			Heard: rc.MessageRead, Interrupted: rc.Interrupted, Replaced: rc.Replaced,
		}
		if rc.Exited {
			c.State = podstate.StateExited
		}
		o.Containers = append(o.Containers, c)
	}
	return o, nil
}

func removeRecord(root *os.Root, uid string) error {
	if err := root.Remove(recordFile(uid)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// needsRecord reports whether forgetting a container's present state would change whether it runs again.
func needsRecord(pod *corev1.Pod, c *podstate.Container) bool {
	spec := podstate.ContainerNamed(pod, c.Name)
	switch {
	case spec == nil || podstate.Sidecar(spec) || c.State == podstate.StateCreated:
		return false
	case podstate.IsEphemeral(pod, c.Name):
		return true
	case isInit(pod, c.Name): // a new sandbox runs init containers again, unless the pod gets none
		return podstate.RunsOnce(pod)
	case c.Interrupted:
		return !podstate.RestartsContainer(pod, spec, 0)
	case c.State == podstate.StateExited:
		return !podstate.RestartsContainer(pod, spec, c.ExitCode)
	}
	return !podstate.RestartsContainer(pod, spec, podstate.ExitLost)
}

// recordKey changes whenever a pod's record has to be written again. It is empty for a pod that needs none.
func recordKey(pod *corev1.Pod, containers []podstate.Container) string {
	var key strings.Builder
	for i := range containers {
		if c := &containers[i]; needsRecord(pod, c) {
			fmt.Fprintln(&key, c.ID, c.State == podstate.StateExited, c.ExitCode, c.Interrupted, c.Replaced)
		}
	}
	return key.String()
}

func isInit(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c corev1.Container) bool { return c.Name == name })
}
