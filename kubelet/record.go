package kubelet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// recordsDir, below the kubelet's root, holds one file per pod, named after its UID.
const recordsDir = "records"

// record is what the kubelet stores about a pod's containers, for the case that the runtime forgets them and the API server never
// heard of them. It is written before a container starts that must not run twice, when such a container exits, and by StopPods.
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
func saveRecord(root *os.Root, uid string, o *observed) error {
	r := record{Attempts: o.attempts}
	for i := range o.containers {
		if c := &o.containers[i]; c.state != stateCreated {
			r.Containers = append(r.Containers, recordedContainer{
				ID: c.id, Sandbox: c.sandbox, Name: c.name, Attempt: c.attempt, Image: c.image, ImageID: c.imageID, Started: c.started, Finished: c.finished,
				Exited: c.state == stateExited, ExitCode: c.exitCode, Reason: c.reason, Message: c.message, MessageRead: c.heard, Interrupted: c.interrupted,
				Replaced: c.replaced,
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
func loadRecord(root *os.Root, uid string) (observed, error) {
	data, err := root.ReadFile(recordFile(uid))
	if errors.Is(err, fs.ErrNotExist) {
		return observed{}, nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return observed{}, fmt.Errorf("read %s in %s: %w", recordFile(uid), root.Name(), err)
	}
	o := observed{attempts: r.Attempts}
	for i := range r.Containers {
		rc := &r.Containers[i]
		c := container{
			id: rc.ID, sandbox: rc.Sandbox, name: rc.Name, attempt: rc.Attempt, state: stateRunning, image: rc.Image, imageID: rc.ImageID,
			started: rc.Started, finished: rc.Finished, exitCode: rc.ExitCode, reason: rc.Reason, message: rc.Message, heard: rc.MessageRead, interrupted: rc.Interrupted,
			replaced: rc.Replaced,
		}
		if rc.Exited {
			c.state = stateExited
		}
		o.containers = append(o.containers, c)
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
func needsRecord(pod *corev1.Pod, c *container) bool {
	spec := containerNamed(pod, c.name)
	switch {
	case spec == nil || sidecar(spec) || c.state == stateCreated:
		return false
	case isEphemeral(pod, c.name):
		return true
	case isInit(pod, c.name): // a new sandbox runs init containers again, unless the pod gets none
		return runsOnce(pod)
	case c.interrupted:
		return !restartsContainer(pod, spec, 0)
	case c.state == stateExited:
		return !restartsContainer(pod, spec, c.exitCode)
	}
	return !restartsContainer(pod, spec, exitLost)
}

// recordKey changes whenever a pod's record has to be written again. It is empty for a pod that needs none.
func recordKey(pod *corev1.Pod, containers []container) string {
	var key strings.Builder
	for i := range containers {
		if c := &containers[i]; needsRecord(pod, c) {
			fmt.Fprintln(&key, c.id, c.state == stateExited, c.exitCode, c.interrupted, c.replaced)
		}
	}
	return key.String()
}
