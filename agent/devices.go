package agent

import (
	"maps"
	"slices"

	"go.uber.org/zap"
)

// devicesFile in DataDir holds the UID of the last unit that has used each device, in case its processes survive the agent.
const devicesFile = "devices.json"

// deviceUsers tracks the users of the machine's devices. The control plane reassigns a device once it has released the unit that had it,
// although that unit may still be running here. A worker takes all of its devices at once or none, so that workers cannot deadlock.
type deviceUsers struct {
	dir    stateDir
	locked chan struct{}          // holds a value while users and devicesFile are in use
	users  map[string]*deviceUser // by resource and ID; nil until devicesFile has been read
}

// deviceUser is a worker, or the leftover processes of a unit.
type deviceUser struct {
	uid, name string
	done      *latch
	abandoned func() bool // after done, reports whether processes remain
}

func (u *deviceUser) gone() bool { return u.done.isSet() && !u.abandoned() }

// unitDevices is the devices of a binding.
type unitDevices struct {
	*binding
	machine   *deviceUsers
	leftovers []*leftover
	engine    *engine
}

// acquire waits until no other unit uses a device of this one, however long that takes, and takes the devices until the worker has
// finished. It returns early if the unit is not to start.
func (u unitDevices) acquire(*start) error {
	devices := deviceNames(u.status(u.unit()))
	if len(devices) > 0 {
		u.engine.awaitSwept("", u.wanted.Done()) // any leftover container may have them
	}
	for len(devices) > 0 && u.wanted.Err() == nil {
		device, other := u.take(devices)
		if other == nil {
			break
		}
		u.log.Warn("waiting for a device that another unit still uses", zap.String("device", device), zap.String("unit", other.name))
		u.warn("DeviceInUse", "the unit cannot start until another one stops using the device "+device)
		if await(u.wanted, other.done.done) && other.abandoned() { // the agent is stopping
			<-u.wanted.Done()
		}
	}
	return nil
}

// resume takes the devices of a run that has outlived an earlier process of the agent. That run uses them already.
func (u unitDevices) resume() {
	if devices := deviceNames(u.status(u.unit())); len(devices) > 0 {
		u.take(devices)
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

// take takes all devices, or returns one that is in use.
func (u unitDevices) take(devices []string) (device string, other *deviceUser) {
	d := u.machine
	d.locked <- struct{}{}
	defer func() { <-d.locked }()
	if d.users == nil {
		d.users = u.leftoverUsers()
	}
	maps.DeleteFunc(d.users, func(_ string, user *deviceUser) bool { return user.gone() })
	for _, device := range devices {
		switch other := d.users[device]; {
		case other == nil:
		case other.done == u.finished: // it has them all from an earlier start
			return "", nil
		default:
			return device, other
		}
	}
	user := &deviceUser{uid: string(u.unit().GetUID()), name: u.name(), done: u.finished, abandoned: u.abandoned.Load}
	for _, device := range devices {
		d.users[device] = user
	}
	uids := make(map[string]string, len(d.users))
	for device, user := range d.users {
		uids[device] = user.uid
	}
	if err := d.dir.Save(devicesFile, uids); err != nil {
		u.log.Warn("cannot record the unit's devices; if its processes survive the agent, another unit may get them", zap.Error(err))
	}
	return "", nil
}

// leftoverUsers returns the devices of the units that have left processes under an earlier run of the agent.
func (u unitDevices) leftoverUsers() map[string]*deviceUser {
	var uids map[string]string
	u.machine.dir.Load(devicesFile, &uids)
	users := map[string]*deviceUser{}
	for device, uid := range uids {
		for _, l := range u.leftovers {
			if l.unit.UID == uid && (users[device] == nil || users[device].gone()) {
				users[device] = &deviceUser{uid: uid, name: l.unit.Name, done: l.closed, abandoned: func() bool { return l.err != nil }}
			}
		}
	}
	return users
}
