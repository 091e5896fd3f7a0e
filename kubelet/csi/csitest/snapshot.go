package csitest

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/keelson-dev/keelson/internal/files"
)

func (s *Storage) snapshotData(id string) string { return filepath.Join(s.config.Dir, "snapshots", id) }

// CreateSnapshot implements csi.ControllerServer.
func (s *Storage) CreateSnapshot(ctx context.Context, r *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	c := Call{Method: "CreateSnapshot", Volume: r.SourceVolumeId, Request: r}
	return serve(ctx, s, "snapshot "+r.Name, c, func() (*csi.CreateSnapshotResponse, error) {
		switch {
		case r.Name == "":
			return nil, missing("name")
		case r.SourceVolumeId == "":
			return nil, missing("source_volume_id")
		}
		id := idOf("snap", r.Name)
		s.mu.Lock()
		old := s.snapshots[id]
		v, err := s.find(r.SourceVolumeId)
		s.mu.Unlock()
		switch {
		case old != nil && old.SourceVolumeId != r.SourceVolumeId:
			return nil, status.Errorf(codes.AlreadyExists, "there is a snapshot %q of volume %s", r.Name, old.SourceVolumeId)
		case old != nil:
			return &csi.CreateSnapshotResponse{Snapshot: old}, nil
		case err != nil:
			return nil, err
		}
		at := s.snapshotData(id)
		if err = files.RemoveAll(at); err == nil {
			err = os.MkdirAll(filepath.Dir(at), 0o755)
		}
		if err == nil {
			err = copyData(s.Data(r.SourceVolumeId), at)
		}
		if err != nil {
			return nil, status.Errorf(codes.Internal, "%v", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		made := &csi.Snapshot{SnapshotId: id, SourceVolumeId: r.SourceVolumeId, SizeBytes: v.spec.CapacityBytes, CreationTime: timestamppb.Now(), ReadyToUse: true}
		s.snapshots[id] = made
		return &csi.CreateSnapshotResponse{Snapshot: made}, nil
	})
}

// DeleteSnapshot implements csi.ControllerServer.
func (s *Storage) DeleteSnapshot(ctx context.Context, r *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	return serve(ctx, s, r.SnapshotId, Call{Method: "DeleteSnapshot", Request: r}, func() (*csi.DeleteSnapshotResponse, error) {
		if r.SnapshotId == "" {
			return nil, missing("snapshot_id")
		}
		s.mu.Lock()
		known := s.snapshots[r.SnapshotId] != nil
		delete(s.snapshots, r.SnapshotId)
		s.mu.Unlock()
		if known {
			if err := files.RemoveAll(s.snapshotData(r.SnapshotId)); err != nil {
				return nil, status.Errorf(codes.Internal, "%v", err)
			}
		}
		return &csi.DeleteSnapshotResponse{}, nil
	})
}

// ListSnapshots implements csi.ControllerServer.
func (s *Storage) ListSnapshots(_ context.Context, r *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*csi.ListSnapshotsResponse_Entry
	for _, id := range slices.Sorted(maps.Keys(s.snapshots)) {
		snap := s.snapshots[id]
		selected := (r.SnapshotId == "" || r.SnapshotId == id) && (r.SourceVolumeId == "" || r.SourceVolumeId == snap.SourceVolumeId)
		if selected {
			all = append(all, &csi.ListSnapshotsResponse_Entry{Snapshot: snap})
		}
	}
	part, next, err := page(all, r.StartingToken, r.MaxEntries)
	if err != nil {
		return nil, err
	}
	return &csi.ListSnapshotsResponse{Entries: part, NextToken: next}, nil
}
