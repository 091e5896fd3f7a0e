package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/store"
)

// accessPrefix is followed by the name of a member, or by nothing if only the leader takes backups. The value is an accessRecord.
const accessPrefix = "/keelson/backups/access/"

// accessRecord records which backups contain the latest revocation or rotation, since restoring another would make the old credentials
// valid again. It is written before the upload, so only the storage shows whether the upload has succeeded.
type accessRecord struct {
	Revision int64    `json:"revision"`         // from Schedule.AccessChanged
	Since    string   `json:"since"`            // the name of the first backup that has it
	Extras   []string `json:"extras,omitempty"` // the backups that were taken only for such a change; they are retained like final ones
}

func (s *Schedule) accessKey() string {
	if s.PerMember {
		return accessPrefix + cmp.Or(s.Store.Name(), store.FirstMember)
	}
	return accessPrefix
}

// readAccess adds this member's record to inv, and the extra backups of all members, which may share a directory.
func (s *Schedule) readAccess(view store.View, inv *inventory) error {
	stored, err := view.Range(store.RangeRequest{Key: []byte(accessPrefix), End: store.PrefixEnd([]byte(accessPrefix))})
	for _, kv := range stored.KVs {
		var record accessRecord
		if json.Unmarshal(kv.Value, &record) != nil {
			continue // the next backup replaces it
		}
		inv.finals = append(inv.finals, record.Extras...)
		if string(kv.Key) == s.accessKey() {
			inv.access = record
		}
	}
	return err
}

// lacksAccessChange reports whether a restore of the newest backup may undo a revocation or rotation.
func (s *Schedule) lacksAccessChange(inv *inventory) bool {
	revision := s.AccessChanged()
	return revision != 0 && (revision != inv.access.Revision || last(inv.own()).Name < inv.access.Since)
}

// takeExtra takes a backup that does not count towards Keep, or a series of revocations would displace several days of backups.
func (s *Schedule) takeExtra(ctx context.Context, inv *inventory) {
	if s.Restores && len(inv.rivals()) > 0 { // old data must not become the newest backup; State.Restore reports the rival
		return
	}
	b, err := nextName(ctx, inv.cluster(), inv.all)
	if err == nil {
		err = s.noteAccess(ctx, inv, accessRecord{Since: b.Name, Extras: []string{b.Name}})
	}
	if err != nil {
		s.record(ctx, &s.upload, attempt{last(inv.own()), fmt.Errorf("back up a revocation or CA rotation: %w", err)})
		return
	}
	inv.finals = append(inv.finals, b.Name)
	_, _ = s.put(ctx, inv, b) // put records a failure
}

// noteAccess completes and stores the record for a backup that is about to begin.
func (s *Schedule) noteAccess(ctx context.Context, inv *inventory, record accessRecord) error {
	record.Revision = s.AccessChanged()
	for _, name := range inv.access.Extras {
		if slices.ContainsFunc(inv.all, named(name)) {
			record.Extras = append(record.Extras, name)
		}
	}
	value, err := json.Marshal(record)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	put := store.PutRequest{Key: []byte(s.accessKey()), Value: value}
	_, err = s.Store.Txn(ctx, store.Txn{Then: []store.Op{{Put: &put}}, UseReserve: true})
	return err
}
