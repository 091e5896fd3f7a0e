package gatewayapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
)

const (
	// Resource names gateways in tokens and problems. No such objects are served.
	Resource = "gateways.keelson.dev"

	// ReportPath takes a POST with a Report. A GET tells the holder of a token whether a gateway can join with it. The path has the form of
	// a subresource, so that any client.Client can reach it. A member of release 3444bd18 responds with 403 or 404.
	ReportPath = "/apis/keelson.dev/v1/gateways/self/report"

	// NameParameter has the name under which the sender of such a GET wants to join.
	NameParameter = "gateway"

	// ReportInterval is the time between a gateway's reports.
	ReportInterval = 5 * time.Second

	// Timeout is how long a gateway that has joined can be silent before it is lost.
	Timeout = 30 * time.Second

	// MaxReportBytes limits an encoded Report, which members pass on in a URL.
	MaxReportBytes = 256 << 10
)

// Report is a gateway's report to the member that runs the controllers. It is not stored, and may be lost.
type Report struct {
	Presence Presence         `json:"presence,omitzero"` // only from a gateway that has joined
	Requests *evidence.Report `json:"requests,omitempty"`

	Certificates []CertificateTrouble `json:"certificates,omitempty"`
}

// Presence is the state of a gateway's process.
type Presence struct {
	Process string `json:"process"` // random, and new at each start
	Stopped bool   `json:"stopped,omitempty"`
	Failed  bool   `json:"failed,omitempty"` // with Stopped: an error has stopped it
}

// route is the kind in ReportPath.
var route = kind.Must(kind.Describe[*metav1.PartialObjectMetadata](kind.Kind{Group: "keelson.dev", Version: "v1", Name: "Gateway"})).Kind()

// IsReport reports whether a request in a member's process is one for ReportPath.
func IsReport(req *client.Request) bool {
	return req.Kind != nil && req.Kind.Is(route) && req.Subresource == "report"
}

// Send returns nil once the member that runs the controllers has the report.
func Send(ctx context.Context, c client.Client, report *Report) error {
	body, err := json.Marshal(report)
	if err != nil {
		return fmt.Errorf("encode the report: %w", err)
	}
	return call(ctx, c, client.Create, &kind.Call{Body: body})
}

// CheckToken returns nil if a gateway can join with the token of c. It returns AlreadyExists while another runs under the name.
func CheckToken(ctx context.Context, c client.Client, name string) error {
	return call(ctx, c, client.Get, &kind.Call{Query: url.Values{NameParameter: {name}}})
}

func call(ctx context.Context, c client.Client, verb client.Verb, arguments *kind.Call) error {
	response, err := c.Do(ctx, &client.Request{Verb: verb, Kind: route, Name: "self", Subresource: "report", Call: arguments})
	if err != nil || response.Body == nil {
		return err
	}
	return response.Body.Close()
}
