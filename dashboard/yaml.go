package dashboard

import (
	"encoding/json"
	"strings"
	"unicode"

	"sigs.k8s.io/yaml"
)

// The private use area of Unicode's first plane.
const firstPrivate, lastPrivate = '\uE000', '\uF8FF'

// marshalYAML is yaml.Marshal for people. That escapes every character beyond the first plane, such as an emoji, and puts the whole string
// on one line for it. So unused private characters stand in for those meanwhile.
func marshalYAML(value any) (string, error) {
	data, err := json.Marshal(value)
	if err != nil {
		return "", err
	}
	text, used := string(data), map[rune]bool{}
	for _, c := range text {
		if c >= firstPrivate {
			used[c] = true
		}
	}

	standIns, originals, next := map[rune]rune{}, map[rune]rune{}, firstPrivate
	for _, c := range text {
		for used[next] {
			next++
		}
		if isNew := c > 0xFFFF && standIns[c] == 0; isNew && unicode.IsGraphic(c) && next <= lastPrivate {
			standIns[c], originals[next], used[next] = next, c, true
		}
	}

	data, err = yaml.JSONToYAML([]byte(replaceRunes(text, standIns)))
	return replaceRunes(string(data), originals), err
}

func replaceRunes(text string, replacements map[rune]rune) string {
	return strings.Map(func(c rune) rune {
		if other, ok := replacements[c]; ok {
			return other
		}
		return c
	}, text)
}
