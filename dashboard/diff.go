package dashboard

import (
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"
)

const maxValueBytes = 8 << 10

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
	var lines []diffLine
	for i, edit := range lcs.DiffLines(a, b) {
		if i > 0 {
			lines = append(lines, diffLine{Text: "…"})
		}
		for _, text := range truncateLines(a[edit.Start:edit.End]) {
			lines = append(lines, diffLine{Removed: true, Text: text})
		}
		for _, text := range truncateLines(b[edit.ReplStart:edit.ReplEnd]) {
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
	data, err := marshalYAML(value)
	return strings.Split(strings.TrimSuffix(data, "\n"), "\n"), err
}

func truncateLines(lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return strings.Split(truncate(strings.Join(lines, "\n"), maxValueBytes), "\n")
}
