package structtags

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNamesAreThoseOfPackageCRD(t *testing.T) {
	source, err := os.ReadFile("../../../apiserver/crd/tagvalues.go")
	require.NoError(t, err)
	table := regexp.MustCompile(`(?s)func tagTypes.*?\n}\n`).FindString(string(source))
	var want []string
	for _, key := range regexp.MustCompile(`"(\w+)":`).FindAllStringSubmatch(table, -1) {
		want = append(want, key[1])
	}
	require.ElementsMatch(t, want, strings.Fields(names+" message"))
}
