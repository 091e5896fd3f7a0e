package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson"
)

const (
	snapshotChunk   = 1 << 20 // below etcd's limit on a request
	snapshotTimeout = 10 * time.Second
)

// etcdSnapshot keeps a snapshot of the API server's store in etcd between a stop and the next start, so that a test can restart the
// server. The snapshot is under numbered keys; an empty value after the last one shows that it is complete.
type etcdSnapshot struct {
	servers *[]string
	prefix  string
}

func (p *etcdSnapshot) declare(o options) {
	p.servers = o.list("etcd-servers", "the first, if it is an http URL, keeps the objects from a stop until the next start")
	o.StringVar(&p.prefix, "etcd-prefix", "/registry", "the prefix of the keys that they are kept under")
}

func (p *etcdSnapshot) key(chunk int) []byte {
	return fmt.Appendf(nil, "%s/keelson-snapshot/%06d", p.prefix, chunk)
}

// withEtcd calls f, unless there is no etcd to connect to. The server does not need one.
func (p *etcdSnapshot) withEtcd(ctx context.Context, f func(context.Context, pb.KVClient) error) error {
	if len(*p.servers) == 0 {
		return nil
	}
	at, err := url.Parse((*p.servers)[0])
	if err != nil || at.Scheme != "http" {
		return nil //nolint:nilerr // upstream also accepts sockets and addresses without a scheme
	}
	conn, err := grpc.NewClient("passthrough:///"+at.Host, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	if err := f(ctx, pb.NewKVClient(conn)); err != nil && status.Code(err) != codes.Unavailable {
		return fmt.Errorf("--etcd-servers: keep the objects in %s between starts: %w", at, err)
	}
	return nil
}

// load returns the snapshot in etcd, or nil if there is no complete one.
func (p *etcdSnapshot) load(ctx context.Context) (snapshot io.Reader, err error) {
	err = p.withEtcd(ctx, func(ctx context.Context, kv pb.KVClient) error {
		var data bytes.Buffer
		for chunk := 0; ; chunk++ {
			found, err := kv.Range(ctx, &pb.RangeRequest{Key: p.key(chunk)})
			if err != nil || len(found.GetKvs()) == 0 {
				return err
			}
			value := found.GetKvs()[0].GetValue()
			if len(value) == 0 {
				snapshot = &data
				return nil
			}
			data.Write(value)
		}
	})
	return snapshot, err
}

// save writes a snapshot of a running cluster to etcd.
func (p *etcdSnapshot) save(ctx context.Context, cluster *keelson.Cluster) error {
	return p.withEtcd(ctx, func(ctx context.Context, kv pb.KVClient) error {
		if _, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: p.key(0), RangeEnd: p.key(999_999)}); err != nil {
			return err
		}
		st, err := cluster.Store(ctx)
		if err != nil {
			return err
		}
		var data bytes.Buffer
		if err := st.Snapshot(ctx, &data); err != nil {
			return err
		}
		for chunk, value := range append(slices.Collect(slices.Chunk(data.Bytes(), snapshotChunk)), nil) {
			if _, err := kv.Put(ctx, &pb.PutRequest{Key: p.key(chunk), Value: value}); err != nil {
				return err
			}
		}
		return nil
	})
}
