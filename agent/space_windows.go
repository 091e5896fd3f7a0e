package agent

import "golang.org/x/sys/windows"

func measureSpace(dir string) (s space, err error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(path, &s.freeBytes, &s.bytes, nil)
	}
	return s, err
}
