package etcdapi_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/etcdapi"
)

func TestMemberListOmitsTheLevelOfAControlPlane(t *testing.T) {
	const level, own, fallback = "keelson://level/1", "http://own:2379", "http://fallback:2379"
	for want, stored := range map[string][]string{own: {level, own}, fallback: {level}} {
		s, conn := start(t, store.Config{ClientURLs: stored}, etcdapi.Config{ClientURLs: []string{fallback}})
		for _, linearizable := range []bool{false, true} {
			list, err := pb.NewClusterClient(conn).MemberList(t.Context(), &pb.MemberListRequest{Linearizable: linearizable})
			require.NoError(t, err)
			require.Equal(t, []string{want}, list.Members[0].ClientURLs)
		}
		status, err := s.Status(t.Context())
		require.NoError(t, err)
		require.Contains(t, status.Members[0].ClientURLs, level, "the other members still need it")
	}
}
