package agentapi

import (
	"encoding/base64"
	"encoding/json"
	"net/http"

	authenticationv1 "k8s.io/api/authentication/v1"
	"k8s.io/apimachinery/pkg/types"
)

// callHeader holds a Call, as JSON in base64.
const callHeader = "Keelson-Call"

// Call has the fields of agent.Call.
type Call struct {
	User     authenticationv1.UserInfo `json:"user"`
	Resource string                    `json:"resource"`
	UID      types.UID                 `json:"uid"`
}

// SetCall describes a forwarded request in its header.
func SetCall(h http.Header, call Call) {
	data, _ := json.Marshal(call) // it has only strings
	h.Set(callHeader, base64.StdEncoding.EncodeToString(data))
}

// CallOf returns the Call that SetCall has set, or the zero Call.
func CallOf(h http.Header) (call Call) {
	data, err := base64.StdEncoding.DecodeString(h.Get(callHeader))
	if err != nil || json.Unmarshal(data, &call) != nil {
		return Call{}
	}
	return call
}
