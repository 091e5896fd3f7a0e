package controlplane

import (
	"context"
	"io"
	"net/url"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/keelson-dev/keelson/bench/internal/etcd"
)

// etcdMember is kube-apiserver's store.
type etcdMember struct{ member *embed.Etcd }

func openEtcd(ctx context.Context, o Order) (io.Closer, error) {
	cfg := embed.NewConfig()
	cfg.Dir = o.Dir
	peer, client := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}, []url.URL{{Scheme: "http", Host: o.Addr}}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = peer, peer
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = client, client
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	member, err := etcd.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &etcdMember{member}, nil
}

func (e *etcdMember) Close() error {
	e.member.Close()
	return nil
}
