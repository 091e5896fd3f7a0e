package container

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestUpstreamDNS(t *testing.T) {
	root := fstest.MapFS{"etc/resolv.conf": {Data: []byte("# stub\nnameserver 127.0.0.53\noptions edns0\n")}}
	require.Nil(t, upstreamDNS(root))
	root["run/systemd/resolve/resolv.conf"] = &fstest.MapFile{Data: []byte("nameserver 192.0.2.1\r\nnameserver 192.0.2.2\nsearch lan .")}
	require.Equal(t, []string{"192.0.2.1", "192.0.2.2"}, upstreamDNS(root).Servers)
	require.Equal(t, []string{"lan"}, upstreamDNS(root).Searches)
	root["etc/resolv.conf"].Data = []byte("nameserver 192.0.2.9\n")
	require.Nil(t, upstreamDNS(root))
}

func TestUpstreamDNSOfOtherLocalResolvers(t *testing.T) {
	root := fstest.MapFS{
		"etc/resolv.conf":                        {Data: []byte("nameserver 127.0.0.1\nnameserver ::1\n")},
		"run/systemd/resolve/resolv.conf":        {Data: []byte("nameserver 127.0.0.1\n")},
		"run/NetworkManager/no-stub-resolv.conf": {Data: []byte("nameserver 192.0.2.1\n")},
	}
	require.Equal(t, []string{"192.0.2.1"}, upstreamDNS(root).GetServers())
}

func TestEntriesReplaceThoseOfTheMachine(t *testing.T) {
	file := hostsFile(map[string]string{"web": "10.88.0.2", "db": "::1"}, "# note\n127.0.1.1\tWeb\n10.0.0.1 db nas # disks")
	require.Equal(t, "10.0.0.1 nas\n::1 db\n10.88.0.2 web\n", string(file))
}
