package volumemount

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// The kernel limits the size of a directory through a project: an ID that new files inherit from the directory, and for which the file
// system counts and limits usage. Source: linux/fs.h, linux/quota.h, linux/dqblk_xfs.h, quotactl(2).

const (
	projectQuota = 2 // PRJQUOTA

	getState = 'X'<<8 + 5 // Q_XGETQSTAT
	getUsage = 0x800007   // Q_GETQUOTA
	setLimit = 0x800008   // Q_SETQUOTA

	limitsProjects = 1 << 5 // FS_QUOTA_PDQ_ENFD, of the file system's state
	blockLimits    = 1      // QIF_BLIMITS: selects the fields of a quota to set

	inherit = 0x200 // FS_XFLAG_PROJINHERIT

	// FS_IOC_FSGETXATTR and FS_IOC_FSSETXATTR for this architecture: its direction bits, a size, a group and a number.
	direction     = 7 << 29
	getAttributes = unix.FS_IOC_GETFLAGS&direction | 28<<16 | 'X'<<8 | 31
	setAttributes = unix.FS_IOC_SETFLAGS&direction | 28<<16 | 'X'<<8 | 32
)

// attributes is struct fsxattr.
type attributes struct {
	flags, extentSize, extents, project, cowExtentSize uint32

	_ [8]byte
}

// quota is struct if_dqblk.
type quota struct {
	hardBlocks, softBlocks, bytes uint64 // blocks have 1 KiB
	hardFiles, softFiles, files   uint64
	_, _                          uint64 // the timers of the soft limits

	valid uint32
	_     uint32
}

// The range of project IDs for volumes. Administrators and other applications start with small numbers.
const firstProject, lastProject = 1 << 30, 1<<31 - 1

// errNoQuota means that a directory cannot have a limit.
var errNoQuota = errors.New("its file system has no project quotas for it")

// unable lists the errors of kernels and file systems that have no project quotas, or deny them to this process.
var unable = []error{
	errNoQuota, unix.ENOSYS, unix.ENOTTY, unix.EOPNOTSUPP, unix.EINVAL, unix.ESRCH, unix.EPERM, unix.EACCES,
}

func isUnable(err error) bool {
	return slices.ContainsFunc(unable, func(e error) bool { return errors.Is(err, e) })
}

// Limit uses a project quota to limit dir and its contents to size bytes, and reports whether a limit is now enforced.
// It requires Linux 5.14 or later, root privileges, and a file system with project quotas, such as ext4 mounted with
// prjquota or XFS mounted with pquota. An existing limit can be raised but not lowered.
//
// A directory that has contents but no limit is limited only if adopt is true, and its contents then count toward the
// limit. No process may use the directory during the call, because files cannot be moved between directories inside and
// outside the quota. No limit is set if the contents exceed size or include symbolic links, sockets or other special
// files, which cannot be added to a quota afterward.
func Limit(root *os.Root, dir string, size int64, adopt bool) (bool, error) {
	limited, err := limit(root, dir, size, adopt)
	if isUnable(err) {
		return false, nil
	}
	return limited, err
}

func limit(root *os.Root, dir string, size int64, adopt bool) (bool, error) {
	f, project, err := openProject(root, dir)
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	blocks := (uint64(size) + 1023) / 1024
	if project != 0 {
		q, err := usageOf(f, project)
		if err != nil || q.hardBlocks >= blocks {
			return err == nil, err
		}
		if q.hardBlocks > 0 {
			return true, limitTo(f, project, blocks)
		}
	}
	// The limit is set last, so a directory with a project and no limit is incomplete.
	below, err := f.ReadDir(1)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	if len(below) > 0 {
		if !adopt {
			return false, nil
		}
		if fits, err := countable(root, dir, size); err != nil || !fits {
			return false, err
		}
	}
	if project == 0 {
		if project, err = newProject(f); err != nil {
			return false, err
		}
	}
	if len(below) > 0 {
		if err := setAll(root, dir, project); err != nil {
			_ = setAll(root, dir, 0) // or files could not be moved between the counted and uncounted parts
			return false, err
		}
	}
	return true, limitTo(f, project, blocks)
}

// Limited reports whether [Limit] has set a quota on dir. If so, statfs on dir reports the size and free space of the
// quota rather than of the whole file system.
func Limited(root *os.Root, dir string) bool {
	f, project, err := openProject(root, dir)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	if project == 0 {
		return false
	}
	q, err := usageOf(f, project)
	return err == nil && q.hardBlocks > 0
}

// Unlimit releases the quota that [Limit] set. Call it before removing dir. It is not an error if dir has no limit or
// does not exist.
func Unlimit(root *os.Root, dir string) error {
	f, project, err := openProject(root, dir)
	if isUnable(err) || errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if project == 0 {
		return nil
	}
	return limitTo(f, project, 0)
}

// openProject opens a directory that can have a limit, and returns the project that Limit gave it, or zero. A directory is left alone if
// another application has put it, or a parent, into a project.
func openProject(root *os.Root, dir string) (*os.File, uint32, error) {
	f, err := root.Open(dir)
	if err != nil {
		return nil, 0, err
	}
	project, err := projectOf(root, f, dir)
	if err != nil {
		_ = f.Close()
		return nil, 0, err
	}
	return f, project, nil
}

func projectOf(root *os.Root, f *os.File, dir string) (uint32, error) {
	var state [128]byte // struct fs_quota_stat, which begins with a version and, in the second two bytes, flags
	if err := quotactl(f, getState, 0, unsafe.Pointer(&state)); err != nil {
		return 0, err
	}
	if binary.NativeEndian.Uint16(state[2:])&limitsProjects == 0 {
		return 0, errNoQuota
	}
	above, err := root.Open(path.Dir(dir))
	if err != nil {
		return 0, err
	}
	defer func() { _ = above.Close() }()
	theirs, err := attributesOf(above)
	if err != nil {
		return 0, err
	}
	own, err := attributesOf(f)
	if err != nil {
		return 0, err
	}
	foreignProject := own.project != 0 && (own.project < firstProject || own.project > lastProject)
	if theirs.project != 0 || foreignProject {
		return 0, errNoQuota
	}
	return own.project, nil
}

// newProject puts a directory into an unused project. Kubelets that share the file system need no coordination: each checks, once its
// directory is in the project, that nothing else is.
func newProject(f *os.File) (uint32, error) {
	for {
		project := firstProject + rand.Uint32N(lastProject-firstProject+1)
		q, err := usageOf(f, project)
		if err != nil {
			return 0, err
		}
		inUse := q.files > 0 || q.bytes > 0 || q.hardBlocks > 0 || q.softBlocks > 0 || q.hardFiles > 0 || q.softFiles > 0
		if inUse {
			continue
		}
		if err := setProject(f, project, true); err != nil {
			return 0, err
		}
		if q, err = usageOf(f, project); err != nil || q.files == 1 {
			return project, err
		}
		if err := setProject(f, 0, false); err != nil {
			return 0, err
		}
	}
}

// countable reports whether all contents of a directory can join a project, and fit within a size.
func countable(root *os.Root, dir string, size int64) (bool, error) {
	plain := true
	err := files.Walk(root, dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && !d.Type().IsRegular() {
			plain = false
			return fs.SkipAll
		}
		return err
	})
	if err != nil || !plain {
		return false, err
	}
	used, err := volume.Size(root, dir)
	return used <= size, err
}

// setAll changes the project of all contents of a directory, as far as possible; zero means no project. It returns the first error.
func setAll(root *os.Root, dir string, project uint32) error {
	var failed error
	err := files.Walk(root, dir, func(at string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := root.OpenFile(at, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		if err := setProject(f, project, d.IsDir() && project != 0); err != nil && failed == nil {
			failed = err
		}
		return nil
	})
	return errors.Join(err, failed)
}

func attributesOf(f *os.File) (attributes, error) {
	var a attributes
	return a, attributesCall(f, getAttributes, &a)
}

// setProject changes a file's project. If pass is set, new files in a directory inherit it.
func setProject(f *os.File, project uint32, pass bool) error {
	a, err := attributesOf(f)
	if err != nil {
		return err
	}
	a.project = project
	if a.flags &^= inherit; pass {
		a.flags |= inherit
	}
	return attributesCall(f, setAttributes, &a)
}

func attributesCall(f *os.File, request uintptr, a *attributes) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(a))); errno != 0 {
		return &fs.PathError{Op: "project", Path: f.Name(), Err: errno}
	}
	return nil
}

func usageOf(f *os.File, project uint32) (quota, error) {
	var q quota
	err := quotactl(f, getUsage, project, unsafe.Pointer(&q))
	if errors.Is(err, unix.ENOENT) { // XFS does not know a project that was never used
		return quota{}, nil
	}
	return q, err
}

func limitTo(f *os.File, project uint32, blocks uint64) error {
	return quotactl(f, setLimit, project, unsafe.Pointer(&quota{hardBlocks: blocks, valid: blockLimits}))
}

// quotactl calls quotactl on the file system of a file.
func quotactl(f *os.File, command uintptr, project uint32, value unsafe.Pointer) error {
	if _, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, f.Fd(), command<<8|projectQuota, uintptr(project), uintptr(value), 0, 0); errno != 0 {
		return &fs.PathError{Op: "quota", Path: f.Name(), Err: errno}
	}
	return nil
}
