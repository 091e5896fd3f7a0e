package seal

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// The data of a Raft log entry is followed by a format byte and a CRC-32C over the index, term, type, data and format.

// EntryTrailer is the number of bytes that follow an entry's data.
const EntryTrailer = 1 + 4

// AppendEntry appends the stored form of an entry's data to p.
func (s *Sealer) AppendEntry(p []byte, entry *raft.Log) ([]byte, error) {
	key, err := s.forEntry()
	if err != nil {
		return nil, err
	}
	start := len(p)
	if key == nil {
		p = append(append(p, entry.Data...), formPlain)
	} else {
		if p, err = s.encryptEntry(slices.Grow(p, len(entry.Data)+key.overhead()+EntryTrailer), key, entry); err != nil {
			return nil, err
		}
		p = append(p, formAES)
	}
	return binary.BigEndian.AppendUint32(p, entrySum(entry, p[start:])), nil
}

// OpenEntry verifies a stored entry and restores its original data.
func (s *Sealer) OpenEntry(ctx context.Context, entry *raft.Log) error {
	data, form, err := checkEntry(entry)
	if err != nil {
		return err
	}
	switch form {
	case formPlain:
		entry.Data = data
	case formAES:
		entry.Data, err = s.decryptEntry(ctx, entry, data)
	default:
		err = unknownForm(form)
	}
	return err
}

// EntryKey verifies a stored entry, and returns the name of its encryption key, or "" if it is not encrypted.
func EntryKey(entry *raft.Log) (string, error) {
	data, form, err := checkEntry(entry)
	if err != nil || form == formPlain {
		return "", err
	}
	if form != formAES {
		return "", unknownForm(form)
	}
	id, _, err := encryptedBy(data)
	return id.key, err
}

func unknownForm(form byte) error {
	return fmt.Errorf("%w: entry has form %d", fault.ErrVersion, form)
}

// checkEntry verifies the checksum of a stored entry, and returns the bytes that precede it.
func checkEntry(entry *raft.Log) (data []byte, form byte, err error) {
	n := len(entry.Data) - EntryTrailer
	if n < 0 {
		return nil, 0, fmt.Errorf("%w: entry has no checksum", fault.ErrCorrupt)
	}
	want, got := binary.BigEndian.Uint32(entry.Data[n+1:]), entrySum(entry, entry.Data[:n+1])
	if want != got {
		return nil, 0, fmt.Errorf("%w: entry has checksum %08x, its content %08x", fault.ErrCorrupt, want, got)
	}
	return entry.Data[:n:n], entry.Data[n], nil
}

// entrySum returns the checksum of an entry with the given data and format.
func entrySum(entry *raft.Log, data []byte) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], entry.Index)
	binary.BigEndian.PutUint64(head[8:], entry.Term)
	head[16] = byte(entry.Type)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, data)
}

// encryptEntry appends the encrypted data of an entry: the key's name with a length byte, the salt, the nonce, and the GCM ciphertext.
func (s *Sealer) encryptEntry(p []byte, k *subkey, entry *raft.Log) ([]byte, error) {
	p = append(p, byte(len(k.key)))
	p = append(p, k.key...)
	p = append(p, k.salt[:]...)
	var nonce [nonceSize]byte
	if _, err := rand.Read(nonce[:]); err != nil {
		return nil, err
	}
	p = append(p, nonce[:]...)
	return k.aead.Seal(p, nonce[:], entry.Data, s.bind(entry)), nil
}

// overhead returns how many bytes encryptEntry adds.
func (k *subkey) overhead() int { return 1 + len(k.key) + saltSize + nonceSize + tagSize }

// bind returns the additional authenticated data of an entry.
func (s *Sealer) bind(entry *raft.Log) []byte {
	p := make([]byte, 0, 25)
	p = binary.BigEndian.AppendUint64(p, s.dir)
	p = binary.BigEndian.AppendUint64(p, entry.Index)
	p = binary.BigEndian.AppendUint64(p, entry.Term)
	return append(p, byte(entry.Type))
}

// encryptedBy returns the subkey that a sealed entry names, and the bytes that follow.
func encryptedBy(data []byte) (id subkeyID, rest []byte, err error) {
	short := fmt.Errorf("%w: encrypted entry ends too early", fault.ErrCorrupt)
	if len(data) == 0 {
		return id, nil, short
	}
	n := int(data[0])
	if len(data) < 1+n+saltSize+nonceSize+tagSize {
		return id, nil, short
	}
	id = subkeyID{key: string(data[1 : 1+n]), purpose: forEntries}
	copy(id.salt[:], data[1+n:])
	return id, data[1+n+saltSize:], nil
}

// decryptEntry returns the data of an encrypted entry whose checksum has been verified.
func (s *Sealer) decryptEntry(ctx context.Context, entry *raft.Log, sealed []byte) ([]byte, error) {
	id, rest, err := encryptedBy(sealed)
	if err != nil {
		return nil, err
	}
	k, err := s.find(ctx, id)
	if err != nil {
		return nil, err
	}
	data, err := k.aead.Open(nil, rest[:nonceSize], rest[nonceSize:], s.bind(entry))
	if err != nil {
		return nil, s.keys.Wrong(id.key)
	}
	return data, nil
}
