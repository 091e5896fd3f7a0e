package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/dataarchive"
)

const (
	// archiveKeepAlive is the interval of the frames that keep a quiet stream open, and reveal that its client has left.
	archiveKeepAlive = 10 * time.Second

	// maxExportStall is how long a client that reads nothing can keep a unit from running.
	maxExportStall = 5 * time.Minute

	// stopPatience is how long an export waits for a unit that may already be stopping.
	stopPatience = 2 * time.Second

	filesInterval = 100 * time.Millisecond

	maxArchiveText = 8 << 10 // fits in a frame, also as JSON
)

// archiveStream is the agent's end of agentapi.ArchiveSubresource.
type archiveStream struct {
	*duplex.Sender
	input   io.Reader
	cancel  func()
	counted time.Time // see noteFiles
}

// serveArchive serves agentapi.ArchiveSubresource.
func (d *dataStore) serveArchive(w http.ResponseWriter, r *http.Request) {
	var request agentapi.ArchiveRequest
	err := json.Unmarshal([]byte(r.URL.Query().Get(agentapi.ArchiveParameter)), &request)
	recovers := request.ListRestored || request.TakeRestored != ""
	valid := recovers || (request.Import == nil) != (len(request.Export) == 0)
	if err != nil || !duplex.Requested(r) || !valid {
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
	switch {
	case request.ListRestored:
		err = d.listRestored(s)
	case request.TakeRestored != "":
		result, err = d.takeRestored(ctx, request.TakeRestored)
	case request.Check:
		result, err = d.checkArchive(ctx, &request)
	case request.Import == nil:
		err = d.export(ctx, s, &request)
	case request.Part != nil:
		result, err = d.importMoved(ctx, s, agentapi.DataDirectory{Owner: *request.Import, Generation: request.Part.To}, request.Writer)
	default:
		result, err = d.importArchive(ctx, s.input, unownedLike(*request.Import), nil)
	}
	_ = input.Close()
	log := d.agent.cfg.Logger.With(zap.String("user", CallOf(r).User.Username), zap.Any("request", request), logctx.Field(r.Context()))
	if err != nil {
		result.Error = fmt.Sprintf("%.*s", maxArchiveText, err)
	}
	switch {
	case request.Check || request.ListRestored: // it changes nothing, and a drain checks a name that does not exist
	case err != nil:
		log.Warn("an export or import of lasting data has failed", zap.Error(err))
	default:
		log.Info("an export or import of lasting data is complete")
	}
	if s.SendJSON(duplex.Exit, result) == nil {
		<-ctx.Done() // closing first could discard what the client has yet to read
	}
}

// receive passes on the client's archive, and cancels the request when the stream ends.
func (s *archiveStream) receive(conn io.Reader, archive *io.PipeWriter) {
	defer s.cancel()
	for buffer := make([]byte, 64<<10); ; {
		switch channel, data, err := duplex.ReadFrameInto(conn, buffer); {
		case err != nil:
			archive.CloseWithError(errors.New("the client has left"))
			return
		case channel != duplex.Stdin:
		case len(data) == 0:
			_ = archive.Close()
		default:
			_, _ = archive.Write(data) // fails once the import has failed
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

// noteFiles sends the number of entries at most once per filesInterval, but always sends the final number.
func (s *archiveStream) noteFiles(entries int64, last bool) {
	if now := time.Now(); last || now.Sub(s.counted) >= filesInterval {
		s.counted = now
		defer time.AfterFunc(maxExportStall, s.cancel).Stop()
		_ = s.Send(agentapi.FilesFrame, strconv.AppendInt(nil, entries, 10)) // if it fails, so does the next write
	}
}

var errDataHeld = errors.New("the directory is being exported, moved or removed: try again when that has ended")

// checkArchive describes the source of an export, and returns the errors in a request that can be detected before its unit stops.
func (d *dataStore) checkArchive(ctx context.Context, request *agentapi.ArchiveRequest) (result agentapi.ArchiveResult, _ error) {
	if request.Import != nil {
		return result, d.checkImport(agentapi.DataDirectory{Owner: *request.Import, Generation: 1}, max(request.Bytes, 0))
	}
	if slices.ContainsFunc(request.Export, func(name string) bool { return d.holdOn(name) != nil }) {
		return result, errDataHeld
	}
	dir, _, err := d.findSource(request)
	if err != nil {
		return result, err
	}
	if d.mayHaveLeftovers(dir) {
		return result, errLeftovers
	}
	result.Bytes = *cmp.Or(d.agent.sizes.current(ctx)[dir.Name()].size.Bytes, new(int64))
	stateDir{path: d.root, log: d.agent.cfg.Logger}.sub(dir.Name()).Load(dataWriterFile, &result.Writer)
	return result, nil
}

func (d *dataStore) export(ctx context.Context, s *archiveStream, request *agentapi.ArchiveRequest) error {
	h := d.hold(request.Export...)
	if h == nil {
		return errDataHeld
	}
	defer h.release()
	dir, content, err := d.findSource(request)
	if err != nil {
		return err
	}
	h.moves = request.Part != nil
	var requestStop func()
	if request.AwaitStop {
		requestStop = func() { _ = s.Send(agentapi.AwaitsStopFrame, nil) } // if it fails, ctx is canceled
	}
	if err := h.awaitUnused(ctx, dir, requestStop); err != nil {
		return err
	}
	_, err = os.Lstat(filepath.Join(content.root, dataNewFile))
	source := dataarchive.Source{Dir: content.path(), New: err == nil, Skipped: s.noteSkipped}
	source.Owner = cmp.Or(request.Owner, dir.Owner.Describe())
	if !h.moves {
		return dataarchive.Write(ctx, s, source)
	}
	d.noteOffer(content, request.Part.To)
	var total int64
	source.Progress = func(entries int64) {
		total = entries
		s.noteFiles(entries, false)
	}
	if err := dataarchive.Write(ctx, s, source); err != nil {
		return err
	}
	s.noteFiles(total, true)
	return s.surrender(ctx, content, request.Part.To)
}

// findSource returns the first directory of an export that has files.
func (d *dataStore) findSource(request *agentapi.ArchiveRequest) (dir agentapi.DataDirectory, _ dataFiles, _ error) {
	if err := dataarchive.Supported(); err != nil {
		return dir, dataFiles{}, err
	}
	if slices.ContainsFunc(request.Export, func(name string) bool { return name != filepath.Base(name) || !filepath.IsLocal(name) }) {
		return dir, dataFiles{}, fmt.Errorf("%q: want the IDs of directories", request.Export)
	}
	for _, name := range request.Export {
		dir, ok := d.identify(name)
		content, err := filesIn(filepath.Join(d.root, name))
		if !ok || err != nil {
			continue
		}
		if request.Part != nil && !content.mayBecome(request.Part.From) {
			return dir, content, fmt.Errorf("%s has been moved to another machine already", name)
		}
		return dir, content, nil
	}
	return dir, dataFiles{}, fmt.Errorf("%s has vanished", filepath.Join(d.root, request.Export[0]))
}
