package snapshots

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/encoding"
	"github.com/keelson-dev/keelson/store/internal/fault"
)

// header is the metadata at the start of a snapshot.
type header struct {
	home uint64
	meta raft.SnapshotMeta
}

// maxServers bounds the members of a configuration, including one from a corrupt file.
const maxServers = 1000

func (a *header) encode() []byte {
	p := binary.BigEndian.AppendUint64(nil, a.home)
	p = append(p, byte(a.meta.Version))
	for _, n := range []uint64{a.meta.Term, a.meta.Index, a.meta.ConfigurationIndex, uint64(len(a.meta.Configuration.Servers))} {
		p = binary.AppendUvarint(p, n)
	}
	for _, s := range a.meta.Configuration.Servers {
		p = append(p, byte(s.Suffrage))
		p = encoding.AppendBytes(p, []byte(s.ID))
		p = encoding.AppendBytes(p, []byte(s.Address))
	}
	return p
}

func decodeHeader(p []byte) (a header, err error) {
	d := encoding.Decoder{Rest: p}
	a.home = d.Fixed()
	a.meta.Version = raft.SnapshotVersion(d.Byte())
	a.meta.Term, a.meta.Index, a.meta.ConfigurationIndex = d.Uint(), d.Uint(), d.Uint()
	servers := d.Count()
	if servers > maxServers {
		return a, fmt.Errorf("%w: header has %d members", fault.ErrCorrupt, servers)
	}
	for i := 0; i < servers && d.Err == nil; i++ {
		a.meta.Configuration.Servers = append(a.meta.Configuration.Servers, raft.Server{
			Suffrage: raft.ServerSuffrage(d.Byte()), ID: raft.ServerID(d.Bytes()), Address: raft.ServerAddress(d.Bytes()),
		})
	}
	if err := d.End(); err != nil {
		return a, err
	}
	if a.meta.Version < raft.SnapshotVersionMin || a.meta.Version > raft.SnapshotVersionMax {
		return a, fmt.Errorf("%w: snapshot has Raft's version %d", fault.ErrVersion, a.meta.Version)
	}
	return a, nil
}
