package wire

import (
	"sync/atomic"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// responses tracks the JSON that the latest writes have returned. Watches send it at about the same time, and most objects are not read
// again soon, so it is dropped after a few more writes.
type responses struct {
	count  atomic.Uint64
	places [recentForms]atomic.Pointer[keptResponse]
}

type keptResponse struct {
	at   *atomic.Pointer[[]byte]
	data []byte
}

func (r *keptResponse) drop() {
	if r != nil {
		r.at.CompareAndSwap(&r.data, nil)
	}
}

// writtenJSON is json for the response to a write.
func (f *forms) writtenJSON(k *kind.Kind, obj kind.Instance, of *client.Forms) ([]byte, error) {
	at := of.Kept(client.FormJSON)
	if at != nil {
		if data := at.Load(); data != nil {
			return *data, nil
		}
	}
	data, err := encodeJSON(k, obj, of)
	if err != nil || at == nil || int64(len(data)) > min(maxOpened, f.limit/recentForms) {
		return data, err
	}
	if r := (&keptResponse{at, data}); at.CompareAndSwap(nil, &r.data) {
		f.responses.places[f.responses.count.Add(1)%recentForms].Swap(r).drop()
		f.expireLater()
	}
	return data, nil
}
