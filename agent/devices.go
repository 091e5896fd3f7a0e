package agent

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
)

// devicesFile in DataDir has the UID of the last unit that has used each device, for the case that its processes survive the agent.
const devicesFile = "devices.json"

// deviceUsers is who uses the machine's devices. The control plane gives a device away once it has released the unit that had it, which
// may still be running here. A worker takes all of its devices at once or none, so that workers cannot deadlock.
type deviceUsers struct {
	locked chan struct{}          // has a value while users and devicesFile are in use
	users  map[string]*deviceUser // by resource and ID; nil until devicesFile has been read
}

// deviceUser is a worker, or the leftover processes of a unit.
type deviceUser struct {
	uid, name string
	done      *latch
	abandoned func() bool // after done, reports whether processes remain
}

func newDeviceUsers() *deviceUsers { return &deviceUsers{locked: make(chan struct{}, 1)} }

func (u *deviceUser) gone() bool { return u.done.isSet() && !u.abandoned() }

// awaitDevices waits until no other unit uses a device of this one, however long that takes, and takes the devices until the worker has
// finished. It returns early if the unit is not to start.
func (w *worker) awaitDevices() {
	devices := deviceNames(w.status(w.unit()))
	for len(devices) > 0 && w.wanted.Err() == nil {
		device, other := w.takeDevices(devices)
		if other == nil {
			return
		}
		w.log.Warn("waiting for a device that another unit still uses", zap.String("device", device), zap.String("unit", other.name))
		w.warn("DeviceInUse", "the unit cannot start until another one stops using the device "+device)
		select {
		case <-other.done.done:
			if other.abandoned() { // the agent is stopping
				<-w.wanted.Done()
			}
		case <-w.wanted.Done():
		}
	}
}

// resumeDevices takes the devices of a run that has outlived an earlier process of the agent. That run uses them already.
func (w *worker) resumeDevices() {
	if devices := deviceNames(w.status(w.unit())); len(devices) > 0 {
		w.takeDevices(devices)
	}
}

// deviceNames returns the devices of a unit in the form gpu/0.
func deviceNames(s *UnitStatus) (names []string) {
	if s.Keelson == nil {
		return nil
	}
	for resource, ids := range s.Keelson.Devices {
		for _, id := range ids {
			names = append(names, resource+"/"+id)
		}
	}
	slices.Sort(names)
	return names
}

// takeDevices takes all devices, or returns one that is in use.
func (w *worker) takeDevices(devices []string) (device string, other *deviceUser) {
	d := w.agent.devices
	d.locked <- struct{}{}
	defer func() { <-d.locked }()
	if d.users == nil {
		d.users = w.leftoverDeviceUsers()
	}
	maps.DeleteFunc(d.users, func(_ string, u *deviceUser) bool { return u.gone() })
	for _, device := range devices {
		switch other := d.users[device]; {
		case other == nil:
		case other.done == w.finished: // it has them all from an earlier start
			return "", nil
		default:
			return device, other
		}
	}
	user := &deviceUser{uid: string(w.unit().GetUID()), name: w.name(), done: w.finished, abandoned: w.abandoned.Load}
	for _, device := range devices {
		d.users[device] = user
	}
	if err := w.agent.saveDeviceUsers(d.users); err != nil {
		w.log.Warn("cannot record the unit's devices; if its processes survive the agent, another unit may get them", zap.Error(err))
	}
	return "", nil
}

// leftoverDeviceUsers returns the devices of the units that have left processes under an earlier run of the agent.
func (w *worker) leftoverDeviceUsers() map[string]*deviceUser {
	var uids map[string]string
	w.load(filepath.Join(w.agent.cfg.DataDir, devicesFile), &uids)
	users := map[string]*deviceUser{}
	for device, uid := range uids {
		for _, l := range w.agent.leftovers {
			if l.unit.UID == uid && (users[device] == nil || users[device].gone()) {
				users[device] = &deviceUser{uid: uid, name: l.unit.Name, done: l.closed, abandoned: func() bool { return l.err != nil }}
			}
		}
	}
	return users
}

func (a *Agent) saveDeviceUsers(users map[string]*deviceUser) error {
	uids := make(map[string]string, len(users))
	for device, u := range users {
		uids[device] = u.uid
	}
	data, _ := json.Marshal(uids) // cannot fail
	return a.disk.write(func() error { return files.ReplacePath(filepath.Join(a.cfg.DataDir, devicesFile), data, 0o600) })
}
