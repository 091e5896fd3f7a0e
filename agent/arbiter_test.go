package agent

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestRunsAreUnboundIfTheMemberLacksTheirSubresource(t *testing.T) {
	member := httptest.NewUnstartedServer(http.NotFoundHandler())
	member.EnableHTTP2 = true
	member.StartTLS()
	defer member.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: member.Certificate().Raw})
	c, err := https.New(https.Config{Server: member.URL, CAData: ca})
	require.NoError(t, err)
	defer func() { _ = c.Close() }()

	l := &link{kind: kind.Node.Kind(), id: agentapi.ID{Name: "a"}, identity: &nodebootstrap.Identity{Client: c}}
	q := &inquiry{held: []*worker{{binding: &binding{id: "held"}}}, questions: map[string]*question{"waiting": {}}}
	response, err := arbiter{link: l, log: zap.NewNop()}.ask(t.Context(), q)
	require.NoError(t, err)
	require.Equal(t, map[string]agentapi.RunVerdict{"held": agentapi.RunUnbound}, response.Runs)
	require.Equal(t, map[string]agentapi.StartVerdict{"waiting": {}}, response.Starts)
}
