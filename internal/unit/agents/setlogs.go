package agents

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
	"github.com/keelson-dev/keelson/store"
)

const (
	// setSlot has the names of sets in its keys. Release 8f0d9d3b neither reads nor deletes them.
	setSlot logSlot = "setlogs"

	setLogLife = 7 * 24 * time.Hour
)

// setLog is a set's copy of the saved log of its last failed run, which outlives the unit. The stored value is these fields as a line of
// JSON, followed by the value of the savedLog.
type setLog struct {
	SetUID  types.UID `json:"setUID"`
	Unit    string    `json:"unit"`
	UnitUID types.UID `json:"unitUID"`
	SavedAt time.Time `json:"savedAt"`

	compressed []byte
}

// isOf reports whether a log has not expired, and is not that of an earlier set with the same name.
func (l *setLog) isOf(set kind.Instance) bool {
	return l.SetUID == set.GetUID() && time.Since(l.SavedAt) < setLogLife
}

// saveSetLog replaces the log of a unit's set, if it has a set. It is a write of its own, so that a copy for which the store has no space
// does not cost the unit its log.
func (d *declared) saveSetLog(ctx context.Context, unit kind.Instance, compressed []byte) error {
	if !d.view.InSet(unit) {
		return nil
	}
	set := controller.OwnerOf(unit)
	header, _ := json.Marshal(setLog{SetUID: set.UID, Unit: unit.GetName(), UnitUID: unit.GetUID(), SavedAt: time.Now()}) // cannot fail
	value := append(append(header, '\n'), compressed...)
	if !d.pools.logFits(int64(len(value))) {
		return fmt.Errorf("cannot save the log for the set: storage %w", store.ErrQuota)
	}
	key := d.logKey(setSlot, controller.Key{Namespace: unit.GetNamespace(), Name: set.Name})
	_, err := d.pools.Store.Put(ctx, store.PutRequest{Key: key, Value: value})
	return err
}

func decodeSetLog(value []byte) (*setLog, error) {
	header, compressed, _ := bytes.Cut(value, []byte("\n"))
	log := &setLog{compressed: compressed}
	if err := json.Unmarshal(header, log); err != nil {
		return nil, fmt.Errorf("read the saved log: %w", err)
	}
	return log, nil
}

// serveSetLog serves agentapi.FailedLogSubresource.
func (d *declared) serveSetLog(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	options, err := logstream.ParseOptions(call.Query)
	switch {
	case err != nil:
		return nil, apierrors.NewBadRequest(err.Error())
	case options.Follow, options.After != nil:
		return nil, apierrors.NewBadRequest("follow or after is set, but a run that has failed has no further output")
	}
	options.Previous = true

	set, resource := call.Object, d.view.Sets.Kind().GroupResource()
	resource.Resource += "/" + agentapi.FailedLogSubresource
	notFound := apierrors.NewNotFound(resource, set.GetName())
	kv, found, err := d.pools.Store.Get(ctx, d.logKey(setSlot, controller.KeyOf(set)))
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, notFound
	}
	log, err := decodeSetLog(kv.Value)
	if err != nil {
		return nil, err
	}
	if !log.isOf(set) {
		return nil, notFound
	}
	return log.open(options)
}

// open returns the response to a request for the log.
func (l *setLog) open(options logstream.Options) (io.ReadCloser, error) {
	saved, err := decompressLog(l.compressed, l.UnitUID)
	if err != nil {
		return nil, err
	}
	if saved == nil {
		return nil, errors.New("read the saved log: it is that of another unit")
	}
	output, err := saved.open(options)
	if err != nil {
		return nil, err
	}

	text, _ := io.ReadAll(output) // it is in memory
	body, err := json.Marshal(agentapi.FailedLog{Unit: l.Unit, UID: l.UnitUID, SavedAt: l.SavedAt, Text: text})
	return membody.New(body), err
}

// setLogExpiry is the controller that deletes the logs of deleted sets, and those that have expired.
type setLogExpiry struct {
	*declared
	queue *controller.Controller
}

func (d *declared) addSetLogExpiry(m *controller.Manager) (err error) {
	r := &setLogExpiry{declared: d}
	r.queue, err = controller.New(m, "setlogexpiry-"+d.Units.String(), r, controller.Config{MaxDelay: time.Minute},
		controller.For(kind.Untyped(d.view.Sets.Kind()), func(_, now kind.Instance) bool { return now == nil }))
	m.Add(r)
	return err
}

// Run checks all logs each hour. That also finds those whose sets were deleted while no controller ran, or while they were being saved.
func (r *setLogExpiry) Run(ctx context.Context) error {
	for {
		for _, key := range r.savedLogs(ctx, setSlot) {
			r.queue.Enqueue(key)
		}
		if !rungroup.Sleep(ctx, time.Hour) {
			return nil
		}
	}
}

// Reconcile implements controller.Reconciler.
func (r *setLogExpiry) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	kv, found, err := r.pools.Store.Get(ctx, r.logKey(setSlot, key))
	if err != nil || !found {
		return controller.Result{}, err
	}
	set, err := client.For(r.pools.Client, kind.Untyped(r.view.Sets.Kind())).Get(ctx, key.Namespace, key.Name)
	if client.IgnoreNotFound(err) != nil {
		return controller.Result{}, err
	}
	if log, _ := decodeSetLog(kv.Value); err == nil && log != nil && log.isOf(set) { // a corrupt one is deleted
		return controller.Result{}, nil
	}

	_, err = r.pools.Store.Txn(ctx, store.Txn{
		Compares: []store.Compare{{Key: kv.Key, Target: store.CompareMod, Number: kv.ModRevision}}, // a run may have failed meanwhile
		Then:     []store.Op{{Delete: &store.DeleteRequest{Key: kv.Key}}},
	})
	return controller.Result{}, err
}
