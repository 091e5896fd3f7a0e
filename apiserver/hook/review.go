package hook

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/keelson-dev/keelson/apiserver/internal/hookbody"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	maxReview  = 1 << 20                // bytes of an answer
	tries      = 5                      // of one question
	firstPause = 500 * time.Millisecond // before the second try; each further one is half as long again
)

// Review sends a review, such as a TokenReview, as JSON to a service that decides for the API server, and reads its answer into another one. A service
// that is too busy, or breaks off, is asked again, up to four times within some four seconds, as long as ctx lasts: so does kube-apiserver. c
// sends it; nil means http.DefaultTransport. A redirect is an error whatever c makes of them: a question may hold a token, which is for this service alone.
func Review(ctx context.Context, c *http.Client, url string, question []byte, answer any) error {
	own := http.Client{}
	if c != nil {
		own = *c
	}
	own.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	pause := firstPause
	for try := 1; ; try++ {
		again, err := review(ctx, &own, url, question, answer)
		if !again || try == tries {
			return err
		}
		if !rungroup.Sleep(ctx, pause) {
			return err // which says more than that time was up
		}
		pause += pause / 2
	}
}

// review is one try, and whether another one may help.
func review(ctx context.Context, c *http.Client, url string, question []byte, answer any) (again bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(question))
	if err != nil {
		return false, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json")
	resp, err := c.Do(req)
	if err != nil {
		return utilnet.IsConnectionReset(err) || utilnet.IsConnectionRefused(err) || utilnet.IsHTTP2ConnectionLost(err) || utilnet.IsProbableEOF(err), err
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxReview))
	switch {
	case err != nil:
		return false, err
	case resp.StatusCode == http.StatusTooManyRequests, resp.StatusCode >= http.StatusInternalServerError:
		return true, fmt.Errorf("it answered %s", resp.Status)
	case resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated:
		return false, fmt.Errorf("it answered %s", resp.Status)
	}
	if err := hookbody.Decode(data, answer); err != nil {
		return false, fmt.Errorf("its answer is no review: %w", err)
	}
	return false, nil
}
