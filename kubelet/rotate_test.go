package kubelet

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRotation(t *testing.T) {
	for name, tc := range map[string]struct {
		files            string
		most             int
		remove, compress string
	}{
		"the first time":          {most: 5},
		"the second time":         {files: "0.log.1", most: 5, compress: "0.log.1"},
		"full":                    {files: "0.log.4 0.log.1.gz 0.log.3.gz 0.log.2.gz", most: 5, remove: "0.log.1.gz", compress: "0.log.4"},
		"two files":               {files: "0.log.1", most: 2, remove: "0.log.1"},
		"fewer than before":       {files: "0.log.1.gz 0.log.2.gz 0.log.3", most: 3, remove: "0.log.1.gz 0.log.2.gz", compress: "0.log.3"},
		"interrupted compressing": {files: "0.log.1 0.log.1.tmp", most: 5, remove: "0.log.1.tmp", compress: "0.log.1"},
		"interrupted afterwards":  {files: "0.log.1 0.log.1.gz", most: 5, remove: "0.log.1"},
	} {
		remove, compress := rotation(strings.Fields(tc.files), tc.most)
		require.Equal(t, tc.remove, strings.Join(remove, " "), name)
		require.Equal(t, tc.compress, strings.Join(compress, " "), name)
	}
}

func TestRotatedNamesGrowWhenTheClockIsSetBack(t *testing.T) {
	for existing, want := range map[string]string{
		"":                         "0.log.20260101-000000",
		"0.log.20251231-000000.gz": "0.log.20260101-000000",
		"0.log.20260101-000000":    "0.log.20260101-000001",
		"0.log.20270101-000000.gz 0.log.20270101-235959 0.log.other": "0.log.20270102-000000",
	} {
		require.Equal(t, want, rotatedName("0.log", strings.Fields(existing), epoch))
	}
}
