package dashboard

import (
	"strings"

	"github.com/pmezard/go-difflib/difflib"
	"sigs.k8s.io/yaml"
)

const (
	maxValueBytes = 8 << 10

	// maxComparedLines limits the lines between the first and the last difference that are compared, which takes quadratic time.
	maxComparedLines = 1000
)

// diffLine is a removed or an added line. If it is neither, it stands for unchanged lines.
type diffLine struct {
	Removed, Added bool
	Text           string
}

// diffValues returns the lines in which two values differ, such as two versions of a file in a ConfigMap.
func diffValues(before, after any) ([]diffLine, error) {
	a, err := valueLines(before)
	if err != nil {
		return nil, err
	}
	b, err := valueLines(after)
	if err != nil {
		return nil, err
	}
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	edits := []difflib.OpCode{{Tag: 'r', I2: len(a), J2: len(b)}}
	if max(len(a), len(b)) <= maxComparedLines {
		edits = difflib.NewMatcher(a, b).GetOpCodes()
	}
	var lines []diffLine
	for _, edit := range edits {
		if edit.Tag == 'e' {
			lines = append(lines, diffLine{Text: "…"})
			continue
		}
		for _, text := range truncateLines(a[edit.I1:edit.I2]) {
			lines = append(lines, diffLine{Removed: true, Text: text})
		}
		for _, text := range truncateLines(b[edit.J1:edit.J2]) {
			lines = append(lines, diffLine{Added: true, Text: text})
		}
	}
	size := 0
	for i, line := range lines {
		if size += len(line.Text); size > 3*maxValueBytes {
			return append(lines[:i], diffLine{Text: "… and more"}), nil
		}
	}
	return lines, nil
}

func valueLines(value any) ([]string, error) {
	switch value := value.(type) {
	case nil:
		return nil, nil
	case string:
		return strings.Split(value, "\n"), nil
	}
	data, err := yaml.Marshal(value)
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n"), err
}

func truncateLines(lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return strings.Split(truncate(strings.Join(lines, "\n"), maxValueBytes), "\n")
}
