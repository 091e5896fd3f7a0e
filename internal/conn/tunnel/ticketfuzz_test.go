package tunnel

import (
	"encoding/base64"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzTicket(f *testing.F) {
	for _, text := range []string{`{"id":"a","claim":{"user":"u","share":250,"unit":"web"}}`, `{"claim":{"share":-1}}`, "null", "e30=", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, value := range []string{text, base64.StdEncoding.EncodeToString([]byte(text))} {
			got := ticketOf(http.Header{ticketHeader: {value}})
			require.NotEmpty(t, got.ID)
			require.Equal(t, got, ticketOf(got.header()))
		}
	})
}
