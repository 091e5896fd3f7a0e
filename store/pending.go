package store

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// Pending is a write that was started, and for which no goroutine waits.
type Pending struct {
	store  *Store
	op     string
	puts   bool   // what it was told about the quota counts
	retry  []byte // the encoded command, if the state machine can reject it for the quota
	began  time.Time
	put    func(PutResult, error)
	txn    func(TxnResult, error)
	over   atomic.Bool // done was called, or never will be
	batch  *batch      // nil if what became of it was known at once
	number int         // its place in the batch
}

// StartPut is Put for who does not wait: it returns at once, and done is called once with what Put would return, or an
// error that Put could have. The call comes from a goroutine of the store, or from StartPut itself, without
// a lock held: done must return soon and wait for nothing, and may call Start methods. It fails to start, and returns nil,
// if it would have to wait before the put can be proposed, as near the quota; Put does that. Of req nothing is kept.
func (s *Store) StartPut(req *PutRequest, done func(PutResult, error)) *Pending {
	p := &Pending{store: s, op: "put", puts: true, put: done}
	if err := req.validate(); err != nil {
		p.tell(&result{}, &Error{Op: p.op, Err: err})
		return p
	}
	if !p.start(&command{kind: commandTxn, put: *req}, 32+len(req.Key)+len(req.Value)) {
		return nil
	}
	return p
}

// StartTxn is StartPut for a transaction. One that only reads is not started either.
func (s *Store) StartTxn(txn *Txn, done func(TxnResult, error)) *Pending {
	p := &Pending{store: s, op: "txn", txn: done}
	if err := txn.validate(s.cfg.MaxTxnOps); err != nil {
		p.tell(&result{}, &Error{Op: p.op, Err: err})
		return p
	}
	p.puts = s.limited() && txn.puts()
	if _, low := s.shortOfDisk(); txn.readOnly() || p.puts && (low || txn.UseReserve) {
		return nil
	}
	if !p.start(&command{kind: commandTxn, txn: txn}, txn.size()) {
		return nil
	}
	return p
}

// start does what Store.admit and Store.propose do, and reports false if they would wait.
func (p *Pending) start(cmd *command, size int) bool {
	s := p.store
	err := s.admit(p.op, size, p.puts)
	if err == nil && p.puts {
		if s.limits.crowded(s.current.Load(), size) {
			return false
		}
		if cmd.bound = s.limits.bound(); cmd.bound > 0 {
			p.retry = cmd.encode(nil)
		}
	}
	if err == nil {
		if unusable := s.usable(cmd.kind); unusable != nil {
			err = &Error{Op: p.op, Err: unusable}
		}
	}
	if err != nil {
		p.tell(&result{}, err)
		return true
	}
	p.began = s.metrics.began()
	cmd.pending = p
	if at := s.engine.submit(*cmd); at.batch == nil {
		p.settle(&at.result, at.err)
	}
	return true
}

// settle is called when it is known what has become of the command.
func (p *Pending) settle(r *result, err error) {
	if err == nil && errors.Is(r.err, ErrQuota) {
		go p.proposeAgain() // it waits for the goroutine that calls settle
		return
	}
	if !p.over.CompareAndSwap(false, true) {
		return
	}
	s := p.store
	s.metrics.proposed(commandTxn, p.began, r, err)
	if err != nil {
		p.answer(nil, &Error{Op: p.op, Err: err})
		return
	}
	if r.err != nil {
		p.answer(nil, r.failure(p.op))
		return
	}
	if p.puts {
		s.Disarm()
	}
	p.answer(r, nil)
}

// proposeAgain continues a write whose space other writes have taken meanwhile, since history may have to be compacted for it. It returns
// at the latest when the store closes.
func (p *Pending) proposeAgain() {
	var cmd command
	var r result
	err := cmd.decodeInto(p.retry)
	if err == nil {
		r, err = p.store.proposeWithin(context.Background(), p.op, cmd, len(p.retry), false)
	}
	if err == nil && r.err != nil {
		err = r.failure(p.op)
	}
	p.tell(&r, err)
}

// tell ends a write that settle does not.
func (p *Pending) tell(r *result, err error) {
	if p.over.CompareAndSwap(false, true) {
		p.answer(r, err)
	}
}

func (p *Pending) answer(r *result, err error) {
	switch {
	case p.put != nil && err != nil:
		p.put(PutResult{}, err)
	case p.put != nil:
		p.put(r.put, nil)
	case err != nil:
		p.txn(TxnResult{}, err)
	default:
		p.txn(*r.transaction(), nil)
	}
}

// Abandon says that nobody wants to know any more: unless it has been, done is not called then. The write may still be
// applied.
func (p *Pending) Abandon() {
	if !p.over.CompareAndSwap(false, true) {
		return
	}
	p.store.metrics.proposed(commandTxn, p.began, nil, context.Canceled)
	if p.batch != nil {
		p.batch.abandoned.Add(1)
	}
}
