package problems

import (
	"context"
	"sync"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// customKinds runs an informer for each kind of a CRD. A manager's informers cannot be stopped, and CRDs come and go.
type customKinds struct {
	client   client.Client
	followed map[customKind]follower
	running  sync.WaitGroup
}

// customKind holds the properties of a CRD that must not change while one informer watches its objects.
type customKind struct {
	resource   schema.GroupVersionResource
	name       string
	namespaced bool
}

type follower struct {
	source *source
	stop   context.CancelFunc
}

// followCustomKinds starts and stops informers. They also stop when ctx is canceled.
func (k *Keeper) followCustomKinds(ctx context.Context) {
	served := map[customKind]bool{}
	for _, each := range k.cfg.Kinds.custom() {
		id := customKind{resource: each.GroupVersionResource(), name: each.Name, namespaced: each.Namespaced}
		if served[id] = true; k.custom.followed[id].source == nil {
			k.custom.followed[id] = k.follow(ctx, each)
		}
	}

	stopped := map[*source]bool{}
	for id, f := range k.custom.followed {
		if !served[id] {
			f.stop()
			delete(k.custom.followed, id)
			f.source.table, stopped[f.source] = &listing{}, true
		}
	}
	if len(stopped) == 0 {
		return
	}

	k.changeMu.Lock()
	defer k.changeMu.Unlock()
	for scope := range k.ledger.scopes { // only run changes them
		if stopped[scope.source] {
			k.changed[scope] = true
		}
	}
}

func (k *Keeper) follow(ctx context.Context, custom *kind.Kind) follower {
	quiet := k.cfg.Logger.WithOptions(zap.IncreaseLevel(zap.ErrorLevel)) // it fails from the deletion of its CRD until the next round
	informer := controller.NewInformer(k.custom.client, kind.Untyped(custom), controller.InformerConfig{Logger: quiet})
	s := k.sources.withDeletions(k.sources.other(custom))
	s.table, s.available = informer, func() bool { return rungroup.IsClosed(informer.Synced()) }
	informer.OnChange(func(old, obj kind.Instance) { k.noteChange(s, old, obj) })
	ctx, stop := context.WithCancel(ctx)
	k.custom.running.Go(func() { _ = informer.Run(ctx) }) // only a second call fails
	return follower{source: s, stop: stop}
}
