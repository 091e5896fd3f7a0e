package volumemount

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mountPoint is a line of mountinfo, see proc_pid_mountinfo(5).
type mountPoint struct {
	at             string
	shared, follow bool // mounts below it propagate to other mounts; mounts elsewhere propagate to it
}

// mountPoints returns the mount points that this process sees, by path.
func mountPoints() ([]mountPoint, error) {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	return parseMounts(string(table))
}

func parseMounts(table string) ([]mountPoint, error) {
	plain := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	var out []mountPoint
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) < 7 {
			return nil, fmt.Errorf("/proc/self/mountinfo: %q", line)
		}
		p := mountPoint{at: plain.Replace(f[4])}
		for _, tag := range f[6:] {
			if tag == "-" {
				break
			}
			p.shared = p.shared || strings.HasPrefix(tag, "shared:")
			p.follow = p.follow || strings.HasPrefix(tag, "master:")
		}
		out = append(out, p)
	}
	slices.SortStableFunc(out, func(a, b mountPoint) int { return strings.Compare(a.at, b.at) })
	return out, nil
}

// errPrivate means that containers would not see mounts: systemd gives a service its own mount namespace for PrivateTmp, ProtectSystem and
// the like.
var errPrivate = fmt.Errorf("the container runtime would not see it, since this process has a private mount namespace: %w",
	errors.ErrUnsupported)

// visible checks that the machine's other processes see the mounts below a directory.
func visible(dir string) error {
	mine, err := os.Readlink("/proc/self/ns/mnt")
	machines, err2 := os.Readlink("/proc/1/ns/mnt")
	if err != nil || err2 != nil || mine == machines {
		return nil // without this permission, mounting fails as well
	}
	dir, err = filepath.EvalSymlinks(dir)
	points, err2 := mountPoints()
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	if !reachesOthers(points, dir) {
		return errPrivate
	}
	return nil
}

// reachesOthers reports whether the mounts below a directory propagate out of this process's namespace.
func reachesOthers(points []mountPoint, dir string) bool {
	var on mountPoint
	for _, p := range points {
		if within(dir, p.at) && len(p.at) >= len(on.at) {
			on = p
		}
	}
	return on.shared && !on.follow
}

// Share makes dir a shared mount unless it is on one already, so that mounts below it propagate to and from containers.
func Share(dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	points, err2 := mountPoints()
	if err := errors.Join(err, err2); err != nil || reachesOthers(points, dir) {
		return err
	}
	if err = visible(dir); err == nil && !slices.ContainsFunc(points, func(p mountPoint) bool { return p.at == dir }) {
		err = unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, "")
	}
	if err == nil {
		err = unix.Mount("", dir, "", unix.MS_SHARED|unix.MS_REC, "")
	}
	if err != nil {
		return &os.PathError{Op: "share", Path: dir, Err: err}
	}
	return nil
}
