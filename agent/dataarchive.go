package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/dataarchive"
)

const (
	// archiveKeepAlive is the interval of the frames that keep a quiet stream open, and reveal that its client has left.
	archiveKeepAlive = 10 * time.Second

	// maxExportStall is how long a client that reads nothing can keep a unit from running.
	maxExportStall = 5 * time.Minute

	// stopPatience is how long an export waits for a unit that may be stopping already.
	stopPatience = 2 * time.Second

	maxArchiveText = 8 << 10 // fits in a frame, also as JSON
)

// archiveStream is the agent's end of agentapi.ArchiveSubresource.
type archiveStream struct {
	*duplex.Sender
	input  io.Reader
	cancel func()
}

// serveArchive serves agentapi.ArchiveSubresource.
func (d *dataStore) serveArchive(w http.ResponseWriter, r *http.Request) {
	var request agentapi.ArchiveRequest
	err := json.Unmarshal([]byte(r.URL.Query().Get(agentapi.ArchiveParameter)), &request)
	if err != nil || !duplex.Requested(r) || (request.Import == nil) == (len(request.Export) == 0) {
		http.Error(w, "want a stream, and a request for either an export or an import", http.StatusBadRequest)
		return
	}
	conn, err := duplex.Accept(w)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer duplex.CloseOnCancel(ctx, conn)()
	input, received := io.Pipe()
	s := &archiveStream{Sender: duplex.NewSender(conn), input: input, cancel: cancel}
	running.Go(func() { s.receive(conn, received) })
	running.Go(func() { s.keepAlive(ctx) })

	var result agentapi.ArchiveResult
	if request.Import != nil {
		result, err = d.importArchive(ctx, s.input, *request.Import)
	} else {
		err = d.export(ctx, s, &request)
	}
	_ = input.Close()
	log := d.agent.cfg.Logger.With(zap.String("user", CallOf(r).User.Username), zap.Any("request", request))
	if err != nil {
		result.Error = fmt.Sprintf("%.*s", maxArchiveText, err)
		log.Warn("an export or import of lasting data has failed", zap.Error(err))
	} else {
		log.Info("an export or import of lasting data is complete")
	}
	if s.SendJSON(duplex.Exit, result) == nil {
		<-ctx.Done() // closing first could discard what the client has yet to read
	}
}

// receive passes on the client's archive, and cancels the request when the stream ends.
func (s *archiveStream) receive(conn io.Reader, archive *io.PipeWriter) {
	defer s.cancel()
	for {
		switch channel, data, err := duplex.ReadFrame(conn); {
		case err != nil:
			archive.CloseWithError(errors.New("the client has left"))
			return
		case channel != duplex.Stdin:
		case len(data) == 0:
			_ = archive.Close()
		default:
			_, _ = archive.Write(data) // fails once the import has
		}
	}
}

func (s *archiveStream) keepAlive(ctx context.Context) {
	defer s.cancel()
	for rungroup.Sleep(ctx, archiveKeepAlive) {
		if s.Send(duplex.KeepAlive, nil) != nil {
			return
		}
	}
}

// Write sends a part of an export.
func (s *archiveStream) Write(p []byte) (int, error) {
	defer time.AfterFunc(maxExportStall, s.cancel).Stop()
	return s.Writer(duplex.Stdout).Write(p)
}

func (s *archiveStream) noteSkipped(name string) {
	defer time.AfterFunc(maxExportStall, s.cancel).Stop()
	_ = s.Send(duplex.Stderr, []byte(name)) // if it fails, so does the next write
}

func (d *dataStore) export(ctx context.Context, s *archiveStream, request *agentapi.ArchiveRequest) error {
	if err := dataarchive.Supported(); err != nil {
		return err
	}
	if slices.ContainsFunc(request.Export, func(name string) bool { return name != filepath.Base(name) || !filepath.IsLocal(name) }) {
		return fmt.Errorf("%q: want the IDs of directories", request.Export)
	}
	h := d.hold(request.Export...)
	if h == nil {
		return errors.New("the directory is being exported or removed: try again when that has ended")
	}
	defer h.release()
	dir, err := d.findAny(request.Export)
	if err != nil {
		return err
	}
	var requestStop func()
	if request.AwaitStop {
		requestStop = func() { _ = s.Send(agentapi.AwaitsStopFrame, nil) } // if it fails, ctx is canceled
	}
	if err := h.awaitUnused(ctx, dir, requestStop); err != nil {
		return err
	}
	root := filepath.Join(d.root, dir.Name())
	_, err = os.Lstat(filepath.Join(root, dataNewFile))
	return dataarchive.Write(ctx, s, dataarchive.Source{Dir: filepath.Join(root, dataFilesDir), New: err == nil, Skipped: s.noteSkipped})
}

// findAny returns the first of the names that a directory with files has.
func (d *dataStore) findAny(names []string) (agentapi.DataDirectory, error) {
	for _, name := range names {
		dir, ok := d.identify(name)
		if _, err := os.Stat(filepath.Join(d.root, name, dataFilesDir)); ok && err == nil {
			return dir, nil
		}
	}
	return agentapi.DataDirectory{}, fmt.Errorf("%s has vanished", filepath.Join(d.root, names[0]))
}
