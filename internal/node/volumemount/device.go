package volumemount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// Device is a block device with a file system. Its methods need root, util-linux, and the tools of the file system.
type Device struct {
	Path     string
	FSType   string   // empty means the type that the device has, or ext4 for a blank device
	Options  []string // as for mount(8)
	ReadOnly bool     // a blank device is an error, and is not formatted
}

// Mount mounts the device on the directory at, unless something is mounted there. It first formats a device that has no
// signature of any file system or partition table.
func (d Device) Mount(ctx context.Context, at string) error {
	if mounted, err := Mounted(at); mounted || err != nil {
		return err
	}
	if err := visible(at); err != nil {
		return fmt.Errorf("mount %s: %w", d.Path, err)
	}
	found, err := d.probe(ctx)
	switch {
	case err != nil:
		return err
	case found == "" && d.ReadOnly:
		return fmt.Errorf("device %s has no file system, and a read-only volume is not formatted", d.Path)
	case found == "":
		found = cmp.Or(d.FSType, "ext4")
		if strings.ContainsAny(found, `/\`) {
			return fmt.Errorf("fsType %q: want the name of a file system", found)
		}
		args := []string{d.Path}
		if strings.HasPrefix(found, "ext") {
			args = []string{"-F", "-m0", d.Path} // a whole disk is fine, and no blocks are reserved for root
		}
		// An interrupted mkfs could leave a signature on a file system that cannot be mounted.
		if _, err := run(context.WithoutCancel(ctx), "mkfs."+found, args...); err != nil {
			return err
		}
	}
	_, err = run(ctx, "mount", "-t", cmp.Or(d.FSType, found), "-o", strings.Join(append([]string{"defaults"}, d.Options...), ","), "--source", d.Path, "--target", at)
	return err
}

// Grow expands the file system, which is mounted on at, to the size of the device.
func (d Device) Grow(ctx context.Context, at string) error {
	found, err := d.probe(ctx)
	switch {
	case err != nil:
	case found == "ext3", found == "ext4":
		_, err = run(ctx, "resize2fs", d.Path)
	case found == "xfs":
		_, err = run(ctx, "xfs_growfs", "-d", at)
	case found == "btrfs":
		_, err = run(ctx, "btrfs", "filesystem", "resize", "max", at)
	default:
		err = fmt.Errorf("device %s has the file system %q: only ext3, ext4, xfs and btrfs can be expanded", d.Path, found)
	}
	return err
}

// probe returns the type of the device's file system, or "" if the device is blank.
func (d Device) probe(ctx context.Context) (string, error) {
	// blkid exits with the same code for a blank device and for one that it cannot read.
	f, err := os.Open(d.Path)
	if err != nil {
		return "", err
	}
	_, err = io.CopyN(io.Discard, f, 128<<10)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("read device %s: %w", d.Path, err)
	}
	out, err := run(ctx, "blkid", "-p", "-o", "export", d.Path)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 2 && out == "" {
		return "", nil
	} else if err != nil {
		return "", err
	}
	for line := range strings.Lines(out) {
		if found, ok := strings.CutPrefix(line, "TYPE="); ok {
			return strings.TrimSpace(found), nil
		}
	}
	if strings.Contains(out, "PTTYPE=") {
		return "", fmt.Errorf("device %s has a partition table: want a partition, or a device without one", d.Path)
	}
	if strings.Contains(out, "PART_ENTRY_") {
		return "", nil // a blank partition, of which blkid reports only the entry in its table
	}
	// The blkid of BusyBox ignores the options, and succeeds whatever the device holds.
	return "", fmt.Errorf("cannot tell whether device %s is blank: blkid printed %q; want the blkid of util-linux", d.Path, out)
}

func run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}
