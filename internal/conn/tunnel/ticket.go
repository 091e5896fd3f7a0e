package tunnel

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"net/http"

	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
)

// ticketHeader holds a ticket, as JSON in base64. Members of earlier releases neither send nor read it.
const ticketHeader = "Keelson-Stream"

// ticket tells a relaying member and the machine how to count a stream.
type ticket struct {
	ID    string            `json:"id"`
	Claim streamlimit.Claim `json:"claim"`
	Early bool              `json:"early,omitempty"` // the search has just begun, so another member may yet find a tunnel
}

func (t ticket) header() http.Header {
	data, _ := json.Marshal(t) // it has only strings and numbers
	return http.Header{ticketHeader: {base64.StdEncoding.EncodeToString(data)}}
}

func ticketOf(h http.Header) (t ticket) {
	data, err := base64.StdEncoding.DecodeString(h.Get(ticketHeader))
	if err != nil || json.Unmarshal(data, &t) != nil || t.ID == "" {
		return ticket{ID: rand.Text()}
	}
	return t
}
