package cmdline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
)

var caHashForm = regexp.MustCompile(`^sha256:[0-9a-fA-F]{64}$`)

// CompleteJoin fills --join and --ca-hash, if they are empty, from the certificate directory of an agent or node that has joined before.
// A credential in token takes the place of the hash.
func CompleteJoin(pkiDir string, servers *[]string, caHash *string, token string) error {
	savedServers, savedHash := nodebootstrap.Saved(pkiDir)
	if len(*servers) == 0 {
		*servers = savedServers
	}
	if len(*servers) == 0 {
		return errors.New("--join is required: the URL of a control plane, such as https://10.0.0.1:6443")
	}
	if clustersecret.Appears(token) {
		return nil
	}

	switch *caHash = cmp.Or(*caHash, savedHash); {
	case *caHash == "":
		return errors.New(`--ca-hash is required for the first join: put the output of "token create" in the file of --token-file`)
	case !caHashForm.MatchString(*caHash):
		return redactTokens(fmt.Errorf(`--ca-hash %q: want sha256: and 64 hexadecimal digits, as "token create" prints`, *caHash))
	}
	return nil
}

// WithJoinRetries returns the context for the Join of a command, which also waits for a server that starts late and for a name that is
// still in use. joined is for ReportJoin.
func WithJoinRetries(ctx context.Context) (_ context.Context, joined <-chan string) {
	return nodebootstrap.WithRetries(ctx)
}

// JoinFailure returns the error of a join, or nil if a stop has interrupted it. A daemon that is told to stop has not failed.
func JoinFailure(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	return err
}

// ReportJoin calls save and prints that a machine has joined, once a control plane has accepted it. After a restart, that can be long
// after Join has returned, or never.
func ReportJoin(w io.Writer, name string, joined <-chan string, save func()) (stop func()) {
	report := func(server string) {
		save()
		fmt.Fprintf(w, "%s has joined %s\n", name, server)
	}
	if len(joined) > 0 {
		report(<-joined)
		return func() {}
	}
	fmt.Fprintf(w, "%s is starting from its data directory, and connecting to its cluster\n", name)
	var waiting sync.WaitGroup
	stopped := make(chan struct{})
	waiting.Go(func() {
		select {
		case server := <-joined:
			report(server)
		case <-stopped:
		}
	})
	return func() {
		close(stopped)
		waiting.Wait()
	}
}

// SaveJoin records --join after a successful join, for CompleteJoin. A full disk does not keep the machine from running.
func SaveJoin(pkiDir string, servers []string, log *zap.Logger) {
	if err := nodebootstrap.SaveServers(pkiDir, servers); err != nil {
		log.Warn("cannot save --join, so the next start may need it again", zap.Error(err))
	}
}
