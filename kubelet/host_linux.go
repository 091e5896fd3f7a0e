package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// machineMemory is the machine's memory in bytes.
func machineMemory() (int64, error) {
	meminfo, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	return memoryField(meminfo, "MemTotal")
}

// memoryField returns a number from the content of /proc/meminfo, in bytes.
func memoryField(meminfo []byte, name string) (int64, error) {
	for line := range strings.Lines(string(meminfo)) {
		fields := strings.Fields(line)
		if len(fields) >= 2 && fields[0] == name+":" {
			n, err := strconv.ParseInt(fields[1], 10, 64)
			return n << 10, err
		}
	}
	return 0, fmt.Errorf("/proc/meminfo has no %s", name)
}

// machineHugePages is the memory that the machine keeps in huge pages, by the size of a page; both in bytes.
func machineHugePages() map[int64]int64 {
	const dir = "/sys/kernel/mm/hugepages"
	out := map[int64]int64{}
	entries, _ := os.ReadDir(dir) // a kernel without them has no such directory
	for _, e := range entries {
		var size, pages int64
		if _, err := fmt.Sscanf(e.Name(), "hugepages-%dkB", &size); err != nil {
			continue
		}
		if data, err := os.ReadFile(filepath.Join(dir, e.Name(), "nr_hugepages")); err == nil {
			pages, _ = strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64)
		}
		out[size<<10] = pages * size << 10
	}
	return out
}

// machineBoot is the kernel's name for the time since it was started.
func machineBoot() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}

func statDisk(path string) (diskUse, error) {
	var st syscall.Statfs_t
	var file syscall.Stat_t
	if err := cmp.Or(syscall.Statfs(path, &st), syscall.Stat(path, &file)); err != nil {
		return diskUse{}, fmt.Errorf("disk of %s: %w", path, err)
	}
	block := int64(st.Bsize) //nolint:unconvert // it has 32 bits on some machines
	return diskUse{
		size: int64(st.Blocks) * block, free: int64(st.Bavail) * block, inodes: int64(st.Files), inodesFree: int64(st.Ffree),
		device: uint64(file.Dev), //nolint:unconvert // it has 32 bits on some machines
	}, nil
}

// tick is the unit of /proc/stat: the kernel tells programs a hundredth of a second, whatever it uses itself (proc(5), USER_HZ).
const tick = 10 * time.Millisecond

// machineUsage reads what the machine uses.
func machineUsage() (machineUse, error) {
	meminfo, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return machineUse{}, err
	}
	total, err := memoryField(meminfo, "MemTotal")
	free, err2 := memoryField(meminfo, "MemAvailable")
	data, err3 := os.ReadFile("/proc/stat")
	if err := errors.Join(err, err2, err3); err != nil {
		return machineUse{}, err
	}
	unused, _ := memoryField(meminfo, "MemFree") // an emulated /proc may lack these, and eviction does not need them
	anonymous, _ := memoryField(meminfo, "AnonPages")
	use := machineUse{memory: uint64(max(total-free, 0)), available: uint64(free), used: uint64(max(total-unused, 0)), rss: uint64(anonymous)}
	for line := range strings.Lines(string(data)) {
		f := strings.Fields(line)
		if len(f) < 2 || f[0] != "cpu" && f[0] != "btime" {
			continue
		}
		for i, text := range f[1:] {
			n, err := strconv.ParseUint(text, 10, 64)
			switch {
			case err != nil:
				return machineUse{}, fmt.Errorf("/proc/stat: %q: %w", line, err)
			case f[0] == "btime":
				use.started = time.Unix(int64(n), 0)
			case i < 8 && i != 3 && i != 4: // user, nice, system, irq, softirq, steal; not idle and waiting for disks, and guests are counted in user
				use.cpu += n * uint64(tick)
			}
		}
	}
	return use, nil
}

// machineSystem names the operating system and its kernel, as far as they can be told.
func machineSystem() (image, kernel string) {
	image = cmp.Or(setting(os.DirFS("/"), "etc/os-release", "PRETTY_NAME"), "Linux")
	if data, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		kernel = strings.TrimSpace(string(data))
	}
	return image, kernel
}
