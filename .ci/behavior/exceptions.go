package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const exceptionsFile = ".ci/behavior-exceptions"

// minReason is the fewest words that can describe a result. It rejects a label such as "flaky" or "changed default".
const minReason = 4

// readExceptions returns the tests that must fail, by the directory of their package.
func readExceptions(checkout string) (map[string][]string, error) {
	list, err := os.ReadFile(filepath.Join(checkout, exceptionsFile))
	if err != nil {
		return nil, err
	}
	exceptions := map[string][]string{}
	for i, line := range strings.Split(string(list), "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		if len(words) < 2+minReason {
			return nil, fmt.Errorf("%s:%d: got %q, want a package, a test, and the wrong result that was corrected, in %d words or more",
				exceptionsFile, i+1, line, minReason)
		}
		exceptions[words[0]] = append(exceptions[words[0]], words[1])
	}
	return exceptions, nil
}
