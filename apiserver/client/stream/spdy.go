package stream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/spdyclient"
)

// execSPDY is Exec over SPDY. It uses the same HTTP method as a WebSocket, so that both protocols need the same permission.
func execSPDY(ctx context.Context, hc *http.Client, u *url.URL, header http.Header, streams client.Streams) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return fmt.Errorf("open exec stream: %w", err)
	}
	maps.Copy(req.Header, header)
	ends := spdyclient.Ends{Stdin: streams.Stdin, Stdout: streams.Stdout, Stderr: streams.Stderr}
	ends.TTY, _ = strconv.ParseBool(u.Query().Get("tty"))
	outcome, err := spdyclient.Command(hc, req, ends)
	if refused := (*spdyclient.RefusedError)(nil); errors.As(err, &refused) {
		return StatusError(refused.Response)
	}
	if err != nil {
		return fmt.Errorf("exec stream: %w", err)
	}
	return exit(outcome)
}
