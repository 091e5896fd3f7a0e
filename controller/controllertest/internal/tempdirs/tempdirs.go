package tempdirs

import "testing"

// RemoveLast makes the temporary directories of t outlast the cleanups that are registered from now on. The first TempDir registers the
// removal of all, which could otherwise run while a controller or a kubelet still writes to them.
func RemoveLast(t testing.TB) {
	switch t.(type) {
	case *testing.T, *testing.B, *testing.F: // a program's own testing.TB may lack the method
		t.TempDir()
	}
}
