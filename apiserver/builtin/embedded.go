package builtin

import (
	"encoding/json"
	"reflect"

	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// checkEmbedded applies the limits of a request's body to JSON within a field, which the estimate for the request did not see as the Go
// type that it is decoded into.
func checkEmbedded(data []byte, into any) error {
	var types footprint.Types
	return types.JSON(data, reflect.TypeOf(into)).Check()
}

// unmarshalEmbedded decodes an annotation that passes checkEmbedded.
func unmarshalEmbedded(text string, into any) error {
	data := []byte(text)
	if err := checkEmbedded(data, into); err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}
