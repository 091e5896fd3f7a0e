package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/windows"
)

// inUse includes ERROR_ACCESS_DENIED, which is the result of replacing an open file and of renaming a directory that contains one.
func inUse(err error) bool {
	return errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED) ||
		errors.Is(err, windows.ERROR_USER_MAPPED_FILE)
}

func isPrivate(mode fs.FileMode) bool { return mode&0o077 == 0 }

// createNew creates a file for writing, which must not exist.
func createNew(dir *os.Root, name string, mode fs.FileMode) (*os.File, error) {
	if !isPrivate(mode) {
		return dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	}
	return createPrivate(dir, name, windows.FILE_NON_DIRECTORY_FILE)
}

// precreateFile creates a missing file if it must be private, which package os cannot do.
func precreateFile(path string, mode fs.FileMode) error {
	if _, err := os.Stat(path); !isPrivate(mode) || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return closeCreated(createPrivate(machine{}, path, windows.FILE_NON_DIRECTORY_FILE))
}

// precreateDirs is precreateFile for missing directories, outermost first.
func precreateDirs(t tree, missing []string, mode fs.FileMode) error {
	if !isPrivate(mode) {
		return nil
	}
	for _, dir := range missing {
		if err := closeCreated(createPrivate(t, dir, windows.FILE_DIRECTORY_FILE)); err != nil {
			return err
		}
	}
	return nil
}

func closeCreated(f *os.File, err error) error {
	if err == nil {
		return f.Close()
	}
	if errors.Is(err, fs.ErrExist) { // a concurrent caller created it first
		return nil
	}
	return err
}

// createPrivate creates a file or a directory that has its access list from the start: a later one would not affect a handle that another
// user has opened meanwhile. Only NtCreateFile takes both a parent directory, as an [os.Root] requires, and a list.
func createPrivate(t tree, path string, kind uint32) (*os.File, error) {
	parent, err := t.Open(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = parent.Close() }()
	attributes := &windows.OBJECT_ATTRIBUTES{RootDirectory: windows.Handle(parent.Fd()), Attributes: windows.OBJ_CASE_INSENSITIVE}
	attributes.Length = uint32(unsafe.Sizeof(*attributes))
	if attributes.ObjectName, err = windows.NewNTUnicodeString(filepath.Base(path)); err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: err}
	}
	if attributes.SecurityDescriptor, err = ownerOnly(kind == windows.FILE_DIRECTORY_FILE); err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: err}
	}
	const access = windows.FILE_GENERIC_WRITE | windows.FILE_READ_ATTRIBUTES
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var handle windows.Handle
	err = windows.NtCreateFile(&handle, access, attributes, &windows.IO_STATUS_BLOCK{}, nil, windows.FILE_ATTRIBUTE_NORMAL, share,
		windows.FILE_CREATE, kind|windows.FILE_SYNCHRONOUS_IO_NONALERT, 0, 0)
	if status, failed := errors.AsType[windows.NTStatus](err); failed {
		return nil, &fs.PathError{Op: "create", Path: path, Err: status.Errno()}
	}
	return os.NewFile(uintptr(handle), filepath.Join(parent.Name(), filepath.Base(path))), nil
}

// ownerOnly returns an access list that inherits nothing. It admits this process's user, and SYSTEM and the administrators, who are the
// equivalent of root. Entries created in a directory inherit the list.
func ownerOnly(directory bool) (*windows.SECURITY_DESCRIPTOR, error) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	inheritance := ""
	if directory {
		inheritance = "OICI"
	}
	list := fmt.Sprintf("D:P(A;%[1]s;FA;;;%[2]s)(A;%[1]s;FA;;;SY)(A;%[1]s;FA;;;BA)", inheritance, user.User.Sid)
	return windows.SecurityDescriptorFromString(list)
}
