package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// finalsKey lists the names of the backups that were taken at a stop and may still exist. Each includes its own name, so the cluster
// that is restored from one knows to replace it. The names have no mark, because an earlier release would skip them and restore older data.
const finalsKey = "/keelson/backups/finals"

// finalCheckTimeout leaves most of a stop's time for the upload.
const finalCheckTimeout = 5 * time.Second

// SaveFinal takes the backup of a stopping control plane, and deletes the previous such backup. Unless force is set, it fails if a
// successor has begun to use the storage: older data would become the newest backup, and make the successor's next restore fail.
func (s *Schedule) SaveFinal(ctx context.Context, force bool) error {
	inv, err := s.inventory(ctx)
	if err != nil {
		return err
	}
	if !force {
		checking, cancel := context.WithTimeout(ctx, finalCheckTimeout)
		defer cancel()
		if b, _ := s.successor(checking, inv); b.Name != "" { // if in doubt, the data is saved
			return fmt.Errorf("a cluster that was restored from this one has already stored %s", b.Name)
		}
	}
	b, err := nextName(ctx, inv.cluster(), inv.all)
	if err != nil {
		return err
	}
	var finals []string
	for _, final := range append(inv.where(inv.isFinal), b) {
		finals = append(finals, final.Name)
	}
	inv.finals = finals
	mark := store.PutRequest{Key: []byte(finalsKey), Value: []byte(strings.Join(finals, " "))}
	_, markErr := s.Store.Txn(ctx, store.Txn{Then: []store.Op{{Put: &mark}}, UseReserve: true})
	if _, err := s.put(ctx, inv, b); err != nil { // without the mark, as on a full disk, it counts as a regular backup
		return errors.Join(markErr, err)
	}
	s.prune(ctx, inv)
	return nil
}
