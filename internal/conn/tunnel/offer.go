package tunnel

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

const (
	// Path is where a control plane accepts a machine's sole tunnel, which replaces any earlier one. Nodes open those, and so do agents if
	// they or their member run release 2ca0ad0b.
	Path = "/keelson/v1/tunnel"

	// AgentPath is where it accepts one of an agent's several tunnels. Release 2ca0ad0b rejects those, and so closes no other for them.
	AgentPath = "/keelson/v2/tunnel"

	// memberHeader has the escaped name of the member that responds to an offer.
	memberHeader = "Keelson-Tunnel-Member"
)

// offer describes a tunnel that a machine opens. The zero value is a sole tunnel.
type offer struct {
	epoch  string // changes when the agent doubts its tunnels; a member accepts only one for each
	member string // the member that asked for it, so it is a spare at any other; may be empty
	spare  bool   // no member has asked for it
}

func offerOf(u *url.URL) offer {
	query := u.Query()
	return offer{epoch: query.Get("epoch"), member: query.Get("member"), spare: query.Get("spare") == "true"}
}

func (o offer) sole() bool { return o.epoch == "" }

func (o offer) url(server *url.URL) string {
	if o.sole() {
		return server.JoinPath(Path).String()
	}
	u := server.JoinPath(AgentPath)
	u.RawQuery = url.Values{"epoch": {o.epoch}, "member": {o.member}, "spare": {strconv.FormatBool(o.spare)}}.Encode()
	return u.String()
}

// rejection is a member's response to an offer that it does not accept.
type rejection struct {
	code    int
	message string
}

func (r *rejection) Error() string {
	return fmt.Sprintf("%d %s: %s", r.code, http.StatusText(r.code), r.message)
}
