package mismatch

import (
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type limits struct {
	Memory *resource.Quantity `json:"memory"`
	Name   int                `json:"name"` // hidden by step.Name
}

type step struct {
	limits
	Name    string          `json:"name"`
	Steps   []step          `json:"steps"`
	CPUs    int32           `json:"cpus"`
	Timeout metav1.Duration `json:"timeout"`
	Ports   map[uint16]bool `json:"ports"`
	Address netip.Addr      `json:"address"`
	ID      int64           `json:"id,string"`
	Data    []byte
}

var mistakes = map[string]string{
	`{"steps": [{}, {"memory": "4GB"}]}`:  `steps[1].memory: Invalid value: "4GB": must be a quantity`,
	`{"name": "a", "timeout" : "1d"}`:     `timeout: Invalid value: "1d": must be a duration`,
	`{"other": [{}], "timeout": 30}`:      `timeout: Invalid value: 30: must be a duration`,
	`{"id": "1", "cpus": 0.5, "cpus": 1}`: `cpus: Invalid value: 0.5: must be an integer`,
	`{"cpus": "2"}`:                       `cpus: Invalid value: "2": must be an integer of at most 32 bits: remove the quotes`,
	`{"name": 1.10}`:                      `name: Invalid value: 1.10: must be a string: put it in quotes`,
	`{"steps": {"name": "a"}}`:            `steps: Invalid value: {"name":"a"}: must be a list`,
	`{"steps": [null, "a"]}`:              `steps[1]: Invalid value: "a": must be an object`,
	`{"ports": {"80": "on"}}`:             `ports.80: Invalid value: "on": must be true or false`,
	`{"ports": {"http": true}}`:           `ports: Invalid value: "http": invalid key: must be an integer from 0 to 65535`,
	`{"address": "1.2"}`:                  `address: Invalid value: "1.2": ParseAddr`,
	`{"address": 1}`:                      `address: Invalid value: 1: must be a string`,
	`{"id": 1}`:                           `id: Invalid value: 1: must be an integer of at most 64 bits, in quotes`,
	`{"data": 1, "Data": "!"}`:            `Data: Invalid value: "!": must be a string in base64`,
}

func TestLocate(t *testing.T) {
	typ, cause := reflect.TypeFor[*step](), errors.New("cause")
	for document, want := range mistakes {
		err := Locate(cause, []byte(document), typ)
		require.ErrorIs(t, err, cause)
		require.True(t, strings.HasPrefix(err.Error(), want), "%s: %v", document, err)
	}
	for _, document := range []string{``, `{"cpus": "a"`, `[]`, `{}`} {
		require.Same(t, cause, Locate(cause, []byte(document), typ), document)
	}
	many := `{"steps": [` + strings.Repeat(`"`+strings.Repeat("x", 5000)+`",`, 100) + `1]}`
	require.Less(t, len(Locate(cause, []byte(many), typ).Error()), 8000)
}

// FuzzLocate checks that a field is named exactly when the decoder rejects an object.
func FuzzLocate(f *testing.F) {
	for document := range mistakes {
		f.Add([]byte(document))
	}
	f.Fuzz(func(t *testing.T, document []byte) {
		typ := reflect.TypeFor[step]()
		_, located := errors.AsType[*Error](Locate(nil, document, typ))
		if json.Valid(document) && document[0] == '{' {
			require.Equal(t, decode(document, typ) != nil, located)
		}
	})
}
