package volumemount

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReachesOthers covers the mounts of a systemd service with PrivateTmp, those of a container that shares a directory with its machine,
// and a name with a space.
func TestReachesOthers(t *testing.T) {
	points, err := parseMounts(`22 1 8:1 / / rw,relatime shared:500 master:1 - ext4 /dev/sda1 rw
30 22 8:2 / /srv/keelson rw,relatime shared:7 - ext4 /dev/sda2 rw
31 30 0:40 / /srv/keelson/own\040mount rw,relatime - tmpfs tmpfs rw
`)
	require.NoError(t, err)
	require.Equal(t, "/srv/keelson/own mount", points[2].at)
	for dir, want := range map[string]bool{
		"/var/lib/keelson": false, "/srv/keelson": true, "/srv/keelson/kubelet": true, "/srv/keelson2": false, "/srv/keelson/own mount/x": false,
	} {
		require.Equal(t, want, reachesOthers(points, dir), dir)
	}
	_, err = parseMounts("22 1 8:1 /\n")
	require.ErrorContains(t, err, `"22 1 8:1 /\n"`)
}
