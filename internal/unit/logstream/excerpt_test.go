package logstream

import (
	"bytes"
	"encoding/json"
	"math"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestResponses(t *testing.T) {
	e := Excerpt{10, []byte("a\nb\nc"), Index{RunOffset: 12, Marks: []Mark{{5, 1000}, {13, 2000}}}}
	const all = "[10 bytes of output are no longer available]\na\nb\nc"
	for query, want := range map[string]string{
		"":                              all,
		"tailBytes=1":                   "c",
		"previous=true&tailBytes=99":    "b\nc",
		"previous=true&timestamps=true": "1970-01-01T00:00:01.000Z b\n1970-01-01T00:00:02.000Z c",
		"after=6.12":                    all,
		"after=7.8":                     "[2 bytes of output are no longer available]\na\nb\nc",
		"after=7.12&tailBytes=1":        "b\nc",
		"after=7.99":                    "",
	} {
		values, _ := url.ParseQuery(query)
		o, err := ParseOptions(values)
		require.NoError(t, err)
		require.Equal(t, query, o.Query().Encode())
		var body bytes.Buffer
		require.NoError(t, e.CopyTo(&Writer{Options: o, To: &body, Fence: 7}))
		got := body.String()
		if o.After != nil {
			var last Record
			got = ""
			for line := range bytes.Lines(body.Bytes()) {
				require.NoError(t, json.Unmarshal(line, &last))
				got += string(last.Text)
			}
			require.Equal(t, Cursor{7, 15}, last.Next, query)
		}
		require.Equal(t, want, got, query)
	}
}

func TestInvalidOptions(t *testing.T) {
	for _, query := range []string{"since=1", "previous=", "previous=1&follow=1", "after=1", "after=1.-1", "tailBytes=-1"} {
		values, _ := url.ParseQuery(query)
		_, err := ParseOptions(values)
		require.Error(t, err, query)
	}
}

func TestIndexFitsIntoAGzipHeader(t *testing.T) {
	var x Index
	for i := range int64(2 * maxMarks) { // a line each day
		x.Marks = append(x.Marks, Mark{128 * i, 86_400_000 * i})
	}
	require.Less(t, len(x.Encode()), math.MaxUint16)
	got, err := DecodeIndex(x.Encode())
	require.NoError(t, err)
	require.Equal(t, x.Marks[maxMarks:], got.Marks)
}

func FuzzDecodeIndex(f *testing.F) {
	f.Add((&Index{3, true, 99, []Mark{{1, 9}, {4, 2}}}).Encode())
	f.Add([]byte{0, 0, 0, 4, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		x, _ := DecodeIndex(data)
		again, err := DecodeIndex(x.Encode())
		require.NoError(t, err)
		require.Equal(t, x, again)
		w := &Writer{Options: Options{TailBytes: -1, Previous: true, Timestamps: true}, To: &bytes.Buffer{}}
		require.NoError(t, (&Excerpt{2, []byte("a\nb\n"), x}).CopyTo(w))
	})
}
