package jsonvalue_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
)

// FuzzCodec compares the package with the ones that it stands in for.
func FuzzCodec(f *testing.F) {
	for _, v := range []string{
		`1`, `-0`, `01`, `+1`, `1.0`, `1e3`, `1e999`, `-`, `9223372036854775808`, `0x10`, `NaN`, `true`, `tru`, `null`, `nullx`, ``, `"a"`, `"a`, `"\`, `"\x"`,
		`"a\"b\\"`, `"<é\u2028\ud800\n>"`, "\"\xff\"", "\"\n\"", "\"\x7f\"", `[]`, `[1,]`, `[,1]`, `[1 2]`, `[[1],[2,[3]],4]`, `{}`, `{"b":1,}`, `{"b" 1}`,
		`{"b":1,"b":2}`, `{"b":1,"\u0062":2}`, ` { "z" : [ null ] , "b" : { } } `, `1}`, "1}\x00", "1\x00",
	} {
		f.Add([]byte(`{"a":`+v+`}`), []byte(`{"a":1}`))
		f.Add([]byte(v), []byte(v))
	}
	f.Fuzz(func(t *testing.T, data, other []byte) {
		var want map[string]any
		sent := string(data)
		problems, err := kjson.UnmarshalStrict(data, &want)
		got := jsonvalue.DecodeObject(data)
		require.Equal(t, sent, string(data), "the input is unchanged")
		if err != nil || len(problems) > 0 {
			require.Nil(t, got)
			return
		}
		if len(data) < 400 { // such data cannot be nested too deeply
			require.Equal(t, want, got)
		}
		if second := jsonvalue.DecodeObject(other); second != nil && want != nil {
			require.Equal(t, reflect.DeepEqual(want, second), jsonvalue.Equal(want, second))
		}
	})
}

func TestDeepNesting(t *testing.T) {
	require.Nil(t, jsonvalue.DecodeObject([]byte(`{"a":`+strings.Repeat("[", 1<<20))))
}
