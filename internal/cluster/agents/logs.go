package agents

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// serveLog serves a declared unit's log from its agent, or else the part that was saved.
func (d *declared) serveLog(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	options, err := agentapi.ParseLogOptions(call.Query)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	if options.Follow {
		if call.Object, err = d.awaitStart(ctx, call.Object); err != nil {
			return nil, err
		}
	}
	log, err := d.forward(ctx, http.MethodGet, "log", &call)
	s := d.status(call.Object)
	if err == nil || apierrors.IsTooManyRequests(err) || !s.Ended() && !unboundAfterRetry(s) {
		return log, err
	}
	if saved, savedErr := d.savedLog(ctx, call.Object, options.TailBytes); saved != nil || savedErr != nil {
		return saved, savedErr
	}
	if s.Ended() && s.StartedAt == nil || unitstate.Extended(s).NoOutput {
		return http.NoBody, nil
	}
	return nil, err
}

// unboundAfterRetry reports whether a unit has no agent, and so its log is that of its last binding, from before a retry.
func unboundAfterRetry(s *agent.UnitStatus) bool {
	return s.Agent == "" && unitstate.Extended(s).Retries > 0
}

// awaitStart returns a unit once it has started or ended.
func (d *declared) awaitStart(ctx context.Context, unit kind.Instance) (kind.Instance, error) {
	units := client.For(d.pools.Client, kind.Untyped(d.Units))
	for s := d.status(unit); s.StartedAt == nil && !s.Ended(); s = d.status(unit) {
		if !rungroup.Sleep(ctx, 200*time.Millisecond) {
			return nil, ctx.Err()
		}
		now, err := units.Get(ctx, unit.GetNamespace(), unit.GetName(), client.Cached())
		if err != nil {
			return nil, err
		}
		unit = now
	}
	return unit, nil
}

// logKey is where the end of a unit's log is saved. The value is a gzip stream. Its header has the binding as the name, and the
// number of earlier bytes as the comment.
func (d *declared) logKey(key controller.Key) []byte {
	return []byte(d.logPrefix() + key.Namespace + "/" + key.Name)
}

func (d *declared) logPrefix() string { return fleet.KeyPrefix + "logs/" + d.Units.String() + "/" }

func (d *declared) bindingOf(unit kind.Instance) string {
	return fmt.Sprint(unit.GetUID(), ".", d.status(unit).Fence)
}

// saveLog takes the end of a unit's log from its agent.
func (d *declared) saveLog(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	unit, s := call.Object, d.status(call.Object)
	id, _ := agentapi.Parse(call.User.Username, call.User.Groups)
	omitted, err := strconv.ParseUint(call.Query.Get("omitted"), 10, 62)
	switch {
	case id.Resource != d.resource || id.Name != s.Agent || call.Query.Get("fence") != strconv.FormatInt(s.Fence, 10):
		return nil, apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), errors.New("only its current agent may save its log"))
	case err != nil || len(call.Body) > agentapi.MaxSavedLogBytes:
		return nil, apierrors.NewBadRequest(fmt.Sprintf("want the parameter omitted, and at most %d bytes", agentapi.MaxSavedLogBytes))
	}
	value, err := compressLog(&d.pools.compressors, d.bindingOf(unit), omitted, call.Body)
	if err != nil {
		return nil, err
	}
	if !d.pools.fits(int64(len(value))) {
		return nil, fmt.Errorf("cannot save the log: storage %w", store.ErrQuota)
	}
	_, err = d.pools.Store.Put(ctx, store.PutRequest{Key: d.logKey(controller.KeyOf(unit)), Value: value})
	if err != nil && !errors.Is(err, store.ErrQuota) && !errors.Is(err, store.ErrTooLarge) {
		err = apierrors.NewServiceUnavailable(err.Error())
	}
	return membody.New(nil), err
}

// compressLog returns the value for logKey. A compressor takes 1 MB, so it goes back to the pool before the caller waits for the store.
func compressLog(compressors *sync.Pool, binding string, omitted uint64, text []byte) ([]byte, error) {
	var value bytes.Buffer
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	w.Reset(&value)
	w.Name, w.Comment = binding, strconv.FormatUint(omitted, 10)
	_, err := w.Write(text)
	err = errors.Join(err, w.Close())
	return value.Bytes(), err
}

// savedLog returns the saved log of a unit's last binding, or nil. A negative tailBytes means all of it.
func (d *declared) savedLog(ctx context.Context, unit kind.Instance, tailBytes int64) (io.ReadCloser, error) {
	kv, found, err := d.pools.Store.Get(ctx, d.logKey(controller.KeyOf(unit)))
	if err != nil || !found {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(kv.Value))
	if err != nil {
		return nil, err
	}
	earlier := unboundAfterRetry(d.status(unit)) && strings.HasPrefix(r.Name, string(unit.GetUID())+".")
	if r.Name != d.bindingOf(unit) && !earlier {
		return nil, nil
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	if tailBytes >= 0 && tailBytes <= int64(len(text)) {
		text = text[int64(len(text))-tailBytes:]
	} else if r.Comment != "0" {
		text = append(fmt.Appendf(nil, "[%s bytes of output are no longer available]\n", r.Comment), text...)
	}
	return io.NopCloser(bytes.NewReader(text)), nil
}

// savedLogs returns the units that have a saved log, as far as this member can tell.
func (d *declared) savedLogs(ctx context.Context) (keys []controller.Key) {
	prefix := []byte(d.logPrefix())
	found, _ := d.pools.Store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), KeysOnly: true, Serializable: true})
	for _, kv := range found.KVs {
		namespace, name, _ := strings.Cut(string(kv.Key[len(prefix):]), "/")
		keys = append(keys, controller.Key{Namespace: namespace, Name: name})
	}
	return keys
}

// deleteSavedLog deletes the log of a deleted unit, unless a new one has taken its name.
func (d *declared) deleteSavedLog(ctx context.Context, key controller.Key) error {
	kv, found, err := d.pools.Store.Get(ctx, d.logKey(key))
	if err != nil || !found {
		return err
	}
	if _, err := client.For(d.pools.Client, kind.Untyped(d.Units)).Get(ctx, key.Namespace, key.Name); !apierrors.IsNotFound(err) {
		return err
	}
	_, err = d.pools.Store.Txn(ctx, store.Txn{
		Compares: []store.Compare{{Key: kv.Key, Target: store.CompareMod, Number: kv.ModRevision}},
		Then:     []store.Op{{Delete: &store.DeleteRequest{Key: kv.Key}}},
	})
	return err
}
