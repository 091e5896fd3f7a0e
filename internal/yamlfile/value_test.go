package yamlfile_test

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

type config struct {
	metav1.TypeMeta `json:",inline"`

	Servers []server          `json:"servers"`
	Labels  map[string]string `json:"labels"`
	Timeout *metav1.Duration  `json:"timeout"`
	Key     []byte            `json:"key"`
	Extra   any               `json:"extra"`
	Later   yamlfile.Value    `json:"later"`
}

type server struct {
	Name   string `json:"name"`
	Port   uint16 `json:"port"`
	Secure bool   `json:"secure"`
}

const sample = `kind: Config
servers:
- name: "größe"
  port: 80
  secure: yes
- {name: b, port: 80, secure: true}
labels: {zip: 0123, version: 1.10, country: no, day: 2026-01-02}
timeout: 1m
key: a2V5
extra: {a: [1]}
`

func inUTF16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestFormsOfOneFile(t *testing.T) {
	want := config{
		TypeMeta: metav1.TypeMeta{Kind: "Config"},
		Servers:  []server{{"größe", 80, true}, {"b", 80, true}},
		Labels:   map[string]string{"zip": "0123", "version": "1.10", "country": "no", "day": "2026-01-02"},
		Timeout:  &metav1.Duration{Duration: time.Minute},
		Key:      []byte("key"),
		Extra:    map[string]any{"a": []any{1.0}},
	}
	for name, text := range map[string]string{
		"plain":            sample,
		"CRLF":             strings.ReplaceAll(sample, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(sample, "\n", "\r"),
		"byte order mark":  "\ufeff" + sample,
		"UTF-16LE":         inUTF16("\ufeff"+sample, binary.LittleEndian),
		"UTF-16BE":         inUTF16("\ufeff"+sample, binary.BigEndian),
		"document markers": "# “mine”\u00a0\n%YAML 1.2\n---\n" + sample + "...\n---\n# nothing\n",
		"other case":       strings.Replace(sample, "servers", "Servers", 1),
		"null":             sample + "apiVersion:\nlater: null\n",
		"merge":            strings.NewReplacer("- name", "- &a\n  name", "port: 80, secure: true", "<<: *a").Replace(sample),
		"JSON": `{
	"kind": "Config", "timeout": "1m", "key": "a2V5", "extra": {"a": [1]},
	"servers": [{"name": "gr\u00f6ße", "port": 80, "secure": true}, {"name":"b","port":80,"secure":true}],
	"labels": {"zip": "0123", "version": "1.10", "country": "no", "day": "2026-01-02"}
}`,
	} {
		var got config
		require.NoError(t, yamlfile.Unmarshal([]byte(text), &got), name)
		require.Equal(t, want, got, name)
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{"  port", "\tport", "line 4: found character that cannot start any token"},
		{"  secure", "\tsecure", "found a tab character"},
		{"  port", "\u00a0\u00a0port", "line 5: mapping values are not allowed"},
		{"kind: ", "kind:\u00a0", "line 2: mapping values are not allowed"},
		{"kind: ", "kind: \u00a0", "line 1 has a no-break space"},
		{"name: b", "name:\u00a0b", "line 6 has a no-break space"},
		{`"größe"`, "“größe”", "line 3 has typographic quotes"},
		{`"größe"`, "‘a: b’", "line 3: mapping values are not allowed"},
		{"1m", "*/5 * * * *", "line 8: did not find expected"},
		{"größe", "gr\xf6\xdfe", "line 3 is not UTF-8"},
		{sample, inUTF16(sample, binary.LittleEndian), "line 1 is not UTF-8"},
		{"  port", "  prot", `line 4: servers[0]: unknown field "prot": want one of name, port, secure`},
		{"kind", "# a\n---\nkinds", `line 3: unknown field "kinds": want one of kind, apiVersion, servers`},
		{"secure: yes", "port: 1", `line 5: mapping key "port" already defined at line 4`},
		{"secure: yes", "Port: 1", `line 5: servers[0]: duplicate field "Port"`},
		{"80\n", "1.5\n", "line 4: servers[0].port: want a whole number"},
		{"80\n", "70000\n", "line 4: servers[0].port: want a whole number that fits in uint16"},
		{"yes", "maybe", "line 5: servers[0].secure: want true or false"},
		{"0123", "[a]", "line 7: labels.zip: want a string"},
		{"1m", "soon", `line 8: timeout: time: invalid duration "soon"`},
		{"a2V5", "a key", "line 9: key: want base64"},
		{sample, "servers: a", "line 1: servers: want a list"},
		{sample, "labels: a", "line 1: labels: want keys with values"},
		{sample, "- a", "line 1: want an object with the fields kind"},
		{sample, "extra: &a [*a]", "contains itself"},
		{"timeout", "---\ntimeout", "line 8 begins a second document"},
	} {
		err := yamlfile.Unmarshal([]byte(strings.Replace(sample, c.old, c.new, 1)), &config{})
		require.ErrorContains(t, err, c.want, "%q", c.new)
	}
}

func TestConcatenatedFilesWithByteOrderMarks(t *testing.T) {
	for _, file := range []string{"\ufeffa: 1\r\n---\r\n", "\ufeff---\na: 1\n", "\ufeff# b\n---\na: 1\n", "\ufeff{\"a\": 1}\n"} {
		documents, err := yamlfile.Documents([]byte(file + file))
		require.NoError(t, err)
		require.Len(t, documents, 2, "%q", file)
		for _, d := range documents {
			data, err := d.JSON()
			require.NoError(t, err)
			require.JSONEq(t, `{"a": 1}`, string(data), "%q", file)
		}
	}
}

func TestValueIsDecodedLater(t *testing.T) {
	var c config
	require.NoError(t, yamlfile.Unmarshal([]byte("kind: a\nlater:\n  host: b\n"), &c))
	require.ErrorContains(t, c.Later.Decode(&server{}), `line 3: later: unknown field "host"`)
}

func FuzzUnmarshal(f *testing.F) {
	f.Add([]byte(sample))
	f.Add([]byte("labels: {<<: [{a: b}, {c: d}], a: e}"))
	f.Add([]byte(nil))
	f.Fuzz(func(_ *testing.T, data []byte) { _ = yamlfile.Unmarshal(data, &config{}) })
}
