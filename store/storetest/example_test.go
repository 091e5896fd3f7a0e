package storetest_test

import (
	"context"
	"fmt"
	"sync"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

// A custom store, here one that counts its writes, runs the whole suite in two lines of a test:
//
//	storetest.Run(t, func(t *testing.T, cfg store.Config) (storetest.Store, error) {
//		s, err := store.Open(t.Context(), cfg)
//		return &counting{Store: s}, err
//	})
func ExampleStore() {
	ctx := context.Background()
	s, err := store.Open(ctx, store.Config{})
	if err != nil {
		fmt.Println(err)
		return
	}
	var mine storetest.Store = &counting{Store: s}
	for _, key := range []string{"a", "b", ""} {
		_, err := mine.Put(ctx, store.PutRequest{Key: []byte(key)})
		fmt.Println(err)
	}
	fmt.Println(mine.(*counting).puts, mine.Close())
	// Output:
	// <nil>
	// <nil>
	// store: put: key is empty
	// 2 <nil>
}

// counting counts puts.
type counting struct {
	storetest.Store
	mu   sync.Mutex
	puts int
}

func (c *counting) Put(ctx context.Context, req store.PutRequest) (store.PutResult, error) {
	res, err := c.Store.Put(ctx, req)
	if err == nil {
		c.mu.Lock()
		c.puts++
		c.mu.Unlock()
	}
	return res, err
}
