package volumemount

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeviceIsBlankOnlyIfBlkidSaysSo(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "blkid"), []byte("#!/bin/sh\nprintf \"$OUTPUT\"\nexit $CODE\n"), 0o700))
	d := Device{Path: filepath.Join(dir, "disk")}
	require.NoError(t, os.WriteFile(d.Path, make([]byte, 128<<10), 0o600))
	for name, c := range map[string]struct{ output, code, fsType, err string }{
		"blank disk":               {"", "2", "", ""},
		"blank partition":          {`DEVNAME=/dev/sda1\nPART_ENTRY_SCHEME=gpt\n`, "0", "", ""},
		"file system":              {`DEVNAME=/dev/sda1\nSEC_TYPE=ext2\nTYPE=ext3\nPART_ENTRY_TYPE=0x83\n`, "0", "ext3", ""},
		"nested partition table":   {`DEVNAME=/dev/sda1\nPTTYPE=dos\nPART_ENTRY_SCHEME=gpt\n`, "0", "", "partition table"},
		"several signatures":       {"", "8", "", "exit status 8"},
		"BusyBox with file system": {`/dev/sda1: UUID="0a" TYPE="ext4"\n`, "0", "", "util-linux"},
		"BusyBox with other data":  {"", "0", "", "util-linux"},
	} {
		t.Setenv("OUTPUT", c.output)
		t.Setenv("CODE", c.code)
		fsType, err := d.probe(t.Context())
		require.Equal(t, c.fsType, fsType, name)
		if c.err == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.err, name)
		}
	}
}
