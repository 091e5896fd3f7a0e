package agents

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/store"
)

// savedLog is the end of a log in the store. The value is a gzip stream. Its header has the binding as the name, the offset as the comment,
// and the index as extra data, which release 2ca0ad0b neither writes nor reads.
type savedLog struct {
	logstream.Excerpt
	uid   types.UID
	fence int64
}

// logSlot is one of the two places in which a unit can have a saved log, or the setSlot.
type logSlot string

const (
	endSlot     logSlot = "logs"       // of the last binding that has ended
	failureSlot logSlot = "failedlogs" // of the last failed run that another may follow; a final failure is not stored twice
)

var logSlots = [...]logSlot{endSlot, failureSlot}

func (d *declared) logPrefix(slot logSlot) string {
	return fleet.KeyPrefix + string(slot) + "/" + d.Units.String() + "/"
}

func (d *declared) logKey(slot logSlot, key controller.Key) []byte {
	return []byte(d.logPrefix(slot) + key.Namespace + "/" + key.Name)
}

// saveLog stores the end of a unit's log, which its agent sends, in one write. The unit's set gets a copy of a failed run's.
func (d *declared) saveLog(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	unit, s := call.Object, d.status(call.Object)
	id, _ := agentapi.Parse(call.User.Username, call.User.Groups)
	if id.Resource != d.resource || id.Name != s.Agent || call.Query.Get("fence") != strconv.FormatInt(s.Fence, 10) {
		return nil, apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), errors.New("only its current agent may save its log"))
	}
	excerpt, err := excerptOf(&call)
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	slots := []logSlot{failureSlot}
	if !call.Query.Has("restarts") {
		slots, excerpt.Start = []logSlot{endSlot}, s.Starts
		if excerpt.Failed && d.hasRetryLeft(unit) {
			slots = logSlots[:]
		}
	}
	value, err := compressLog(&d.pools.compressors, &savedLog{excerpt, unit.GetUID(), s.Fence})
	if err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	if !d.pools.logFits(int64(len(slots) * len(value))) {
		return nil, fmt.Errorf("cannot save the log: storage %w", store.ErrQuota)
	}
	var txn store.Txn
	for _, slot := range slots {
		txn.Then = append(txn.Then, store.Op{Put: &store.PutRequest{Key: d.logKey(slot, controller.KeyOf(unit)), Value: value}})
	}
	if _, err = d.pools.Store.Txn(ctx, txn); errors.Is(err, store.ErrTooLarge) { // one copy may fit
		_, err = d.pools.Store.Put(ctx, *txn.Then[0].Put)
	}
	if err == nil && excerpt.Failed {
		err = d.saveSetLog(ctx, unit, value)
	}
	if err != nil && !errors.Is(err, store.ErrQuota) && !errors.Is(err, store.ErrTooLarge) {
		err = apierrors.NewServiceUnavailable(err.Error())
	}
	return membody.New(nil), err
}

func (d *declared) hasRetryLeft(unit kind.Instance) bool {
	needs, _ := d.needs(unit) // after a panic, the unit is not retried
	return unitstatus.Extended(d.status(unit)).Retries < needs.Retry.Limit
}

// excerptOf reads an agent's request, whose body is an index and a text.
func excerptOf(call *kind.Call) (logstream.Excerpt, error) {
	offset, offsetErr := strconv.ParseUint(call.Query.Get("offset"), 10, 62)
	split, splitErr := strconv.ParseUint(call.Query.Get("indexBytes"), 10, 16)
	size := len(call.Body) - int(split)
	malformed := offsetErr != nil || splitErr != nil || size < 0
	if malformed || size > agentapi.MaxSavedLogBytes {
		return logstream.Excerpt{}, fmt.Errorf("want the parameters offset and indexBytes, and at most %d bytes", agentapi.MaxSavedLogBytes)
	}
	index, err := logstream.DecodeIndex(call.Body[:split])
	return logstream.Excerpt{Offset: int64(offset), Text: call.Body[split:], Index: index}, err
}

// compressLog returns the stored value. A compressor takes 1 MB, so it goes back to the pool before the caller waits for the store.
func compressLog(compressors *sync.Pool, log *savedLog) ([]byte, error) {
	var value bytes.Buffer
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	w.Reset(&value)
	w.Name, w.Comment, w.Extra = fmt.Sprintf("%s.%d", log.uid, log.fence), strconv.FormatInt(log.Offset, 10), log.Encode()
	_, err := w.Write(log.Text)
	err = errors.Join(err, w.Close())
	return value.Bytes(), err
}

// loadLog returns nil if a slot is empty, or has the log of an earlier unit with the same name.
func (d *declared) loadLog(ctx context.Context, slot logSlot, unit kind.Instance) (*savedLog, error) {
	kv, found, err := d.pools.Store.Get(ctx, d.logKey(slot, controller.KeyOf(unit)))
	if err != nil || !found {
		return nil, err
	}
	return decompressLog(kv.Value, unit.GetUID())
}

// decompressLog is the inverse of compressLog. It returns nil for the log of another unit.
func decompressLog(value []byte, uid types.UID) (*savedLog, error) {
	r, err := gzip.NewReader(bytes.NewReader(value))
	if err != nil {
		return nil, err
	}
	fence, own := strings.CutPrefix(r.Name, string(uid)+".")
	if !own {
		return nil, nil
	}
	log := &savedLog{uid: uid}
	var errs [4]error
	log.fence, errs[0] = strconv.ParseInt(fence, 10, 64)
	log.Offset, errs[1] = strconv.ParseInt(r.Comment, 10, 64)
	log.Index, errs[2] = logstream.DecodeIndex(r.Extra)
	log.Text, errs[3] = io.ReadAll(r)
	if err := errors.Join(errs[:]...); err != nil {
		return nil, fmt.Errorf("read the saved log: %w", err)
	}
	return log, nil
}

// open returns the response to a request for the log.
func (l *savedLog) open(o logstream.Options) (io.ReadCloser, error) {
	if o.Timestamps && len(l.Marks) == 0 && len(l.Text) > 0 {
		return nil, apierrors.NewBadRequest("the log was saved without times, as by an earlier release: read it without timestamps")
	}
	var body bytes.Buffer
	if o.After == nil || o.After.Fence <= l.fence { // otherwise the client has read a later log
		_ = l.CopyTo(&logstream.Writer{Options: o, To: &body, UID: l.uid, Fence: l.fence}) // a buffer does not fail
	}
	return io.NopCloser(&body), nil
}

// savedLogs returns the objects that have a log in these slots, as far as this member can tell.
func (d *declared) savedLogs(ctx context.Context, slots ...logSlot) (keys []controller.Key) {
	for _, slot := range slots {
		prefix := []byte(d.logPrefix(slot))
		found, _ := d.pools.Store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), KeysOnly: true, Serializable: true})
		for _, kv := range found.KVs {
			namespace, name, _ := strings.Cut(string(kv.Key[len(prefix):]), "/")
			keys = append(keys, controller.Key{Namespace: namespace, Name: name})
		}
	}
	return keys
}

// deleteSavedLogs deletes the logs of a deleted unit, unless a new one has taken its name.
func (d *declared) deleteSavedLogs(ctx context.Context, key controller.Key) error {
	var txn store.Txn
	for i, slot := range logSlots {
		// The first read brings this member up to date.
		found, err := d.pools.Store.Range(ctx, store.RangeRequest{Key: d.logKey(slot, key), KeysOnly: true, Serializable: i > 0})
		if err != nil {
			return err
		}
		for _, kv := range found.KVs {
			txn.Compares = append(txn.Compares, store.Compare{Key: kv.Key, Target: store.CompareMod, Number: kv.ModRevision})
			txn.Then = append(txn.Then, store.Op{Delete: &store.DeleteRequest{Key: kv.Key}})
		}
	}
	if len(txn.Then) == 0 {
		return nil
	}
	if _, err := client.For(d.pools.Client, kind.Untyped(d.Units)).Get(ctx, key.Namespace, key.Name); !apierrors.IsNotFound(err) {
		return err
	}
	_, err := d.pools.Store.Txn(ctx, txn)
	return err
}
