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
