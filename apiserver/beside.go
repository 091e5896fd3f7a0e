package apiserver

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/store"
)

// beside is an object that a transaction changes together with the one that it is about, such as a quota that is charged.
type beside struct {
	kind   *kind.Kind
	key    string
	rev    int64 // the version that the change was made from
	change func(now kind.Instance) (kind.Instance, error)
	hold   *hold // nil if the declared version is stored

	obj   kind.Instance // what the object becomes
	value []byte        // as it is stored
	later bool          // another part of the transaction changes obj in turn, and writes it
}

// make changes the object as it is now.
func (b *beside) make(now kind.Instance) (err error) {
	if b.obj, err = b.change(now); err != nil {
		return err
	}
	if b.obj == now { // which may be shared
		b.obj = b.kind.Copy(now)
	}
	b.obj.SetResourceVersion("")
	raw, err := b.encode()
	if err != nil {
		return err
	}
	b.value = packed.Pack(raw)
	return nil
}

func (b *beside) encode() (raw []byte, err error) {
	k, obj, ctx := b.kind, b.obj, context.Background()
	if k.Custom == nil { // every member reads all versions of a CRD, whose conversion may need a webhook
		if obj, err = k.ToStored(ctx, obj); err != nil {
			return nil, apierrors.NewInternalError(err)
		}
		k = k.Stored()
	}
	if b.hold != nil {
		return b.hold.encode(ctx, obj)
	}
	if raw, err = k.Encode(obj); err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	return raw, nil
}

// guarded asks the call's guard what an attempt writes beside the object.
func (c *call) guarded(ctx context.Context, old *entry) error {
	if c.guard == nil {
		return nil
	}
	b, err := c.guard(ctx, old)
	if b != nil {
		c.beside = append(c.beside, *b)
	}
	return err
}

// writeWith has the attempt's transaction write what plugins have added.
func (c *call) writeWith(ctx context.Context, others []admission.Beside) error {
	for _, o := range others {
		rev, err := client.ParseRevision(o.Object.GetResourceVersion())
		if err != nil {
			return apierrors.NewInternalError(err)
		}
		now := c.server.served.Load()
		k, ok := now.kinds.Find(o.Kind)
		if !ok {
			return apierrors.NewInternalError(fmt.Errorf("an admission plugin writes a %s, which is not served", o.Kind))
		}
		b := beside{kind: k, key: now.cache(k).key(o.Object.GetNamespace(), o.Object.GetName()), rev: rev, change: o.Change}
		if b.hold, err = now.cache(k).hold(ctx); err != nil {
			return err
		}
		if err := b.make(o.Object); err != nil {
			return err
		}
		c.beside = append(c.beside, b)
	}
	return nil
}

// chain lets parts that change one object beside theirs do it one after the other, in the order of their requests. It answers whether all can; who
// can't has an error.
func chain(parts []*part) bool {
	last, good := map[string]*beside{}, true
	for _, p := range parts {
		for i := range p.beside {
			b := &p.beside[i]
			before := last[b.key]
			if last[b.key] = b; before == nil {
				continue
			}
			if before.rev != b.rev {
				p.err = errRaced
			} else if err := b.make(before.obj); err != nil {
				p.err = err
			}
			if p.err != nil {
				good = false
				break
			}
			before.later = true
		}
	}
	for _, p := range parts {
		var then []store.Op
		for i, op := range p.txn.Then { // which begins with what is written beside
			if i >= len(p.beside) {
				then = append(then, op)
			} else if b := &p.beside[i]; !b.later {
				then = append(then, b.put())
			}
		}
		p.txn.Then = then
	}
	return good
}

func (b *beside) put() store.Op {
	return store.Op{Put: &store.PutRequest{Key: []byte(b.key), Value: b.value}}
}
