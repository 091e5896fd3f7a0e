package csitest

import (
	"context"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/files"
)

// ephemeralKey is the key with which Kubernetes marks inline volumes.
const ephemeralKey = "csi.storage.k8s.io/ephemeral"

// Node is the CSI Node service of one node. Create one with [Storage.Node].
type Node struct {
	csi.UnimplementedNodeServer
	storage  *Storage
	id       string
	segments map[string]string

	// Guarded by the storage's mutex.
	staged    map[string]string                        // paths, by volume
	published map[string]*csi.NodePublishVolumeRequest // by path
}

// Node adds a node and returns its Node service. The topology may be empty. If nodes have a topology, each volume is
// accessible from one topology segment only.
func (s *Storage) Node(id string, topology map[string]string) *Node {
	n := &Node{storage: s, id: id, segments: topology, staged: map[string]string{}, published: map[string]*csi.NodePublishVolumeRequest{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[id] = n
	return n
}

// Staged returns the staging paths of the volumes staged on the node, keyed by volume ID.
func (n *Node) Staged() map[string]string {
	n.storage.mu.Lock()
	defer n.storage.mu.Unlock()
	return maps.Clone(n.staged)
}

// Published returns the sorted target paths at which volumes are published on the node.
func (n *Node) Published() []string {
	n.storage.mu.Lock()
	defer n.storage.mu.Unlock()
	return slices.Sorted(maps.Keys(n.published))
}

func (n *Node) has(id string) bool {
	for _, r := range n.published {
		if r.VolumeId == id {
			return true
		}
	}
	return n.staged[id] != ""
}

func (n *Node) reaches(v *volume) bool {
	return len(v.spec.AccessibleTopology) == 0 || slices.ContainsFunc(v.spec.AccessibleTopology, func(t *csi.Topology) bool { return contains(n.segments, t.Segments) })
}

// NodeGetInfo implements csi.NodeServer.
func (n *Node) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	out := &csi.NodeGetInfoResponse{NodeId: n.id, MaxVolumesPerNode: n.storage.config.MaxVolumes}
	if len(n.segments) > 0 {
		out.AccessibleTopology = &csi.Topology{Segments: n.segments}
	}
	return out, nil
}

// NodeGetCapabilities implements csi.NodeServer.
func (n *Node) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	c := &n.storage.config
	out := &csi.NodeGetCapabilitiesResponse{}
	for _, x := range []struct {
		can  bool
		what csi.NodeServiceCapability_RPC_Type
	}{
		{true, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS},
		{!c.NoStage, csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME},
		{!c.NoExpansion && !c.NoNodeExpansion, csi.NodeServiceCapability_RPC_EXPAND_VOLUME},
		{!c.NoSingleWriter, csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER},
		{c.MountGroup, csi.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP},
	} {
		if x.can {
			out.Capabilities = append(out.Capabilities, &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: x.what}}})
		}
	}
	return out, nil
}

func (n *Node) call(method, volume string) Call {
	return Call{Method: method, Volume: volume, Node: n.id}
}

// key serializes the calls for one volume on one node, without blocking the Controller service.
func (n *Node) key(volume string) string { return volume + " on node " + n.id }

// attached checks that a volume may be used here.
func (n *Node) attached(id string, with map[string]string) (*volume, error) {
	v, err := n.storage.find(id)
	switch {
	case err != nil:
		return nil, err
	case !n.reaches(v):
		return nil, status.Errorf(codes.FailedPrecondition, "volume %s can't be reached from node %s", id, n.id)
	case n.needsAttachment(v) && (v.attached[n.id] == nil || with[AttachmentKey] != id+"@"+n.id):
		return nil, status.Errorf(codes.FailedPrecondition, "volume %s is not attached to node %s, or publish_context is not what attaching returned", id, n.id)
	}
	return v, nil
}

func (n *Node) needsAttachment(v *volume) bool {
	return !n.storage.config.NoAttach && !v.ephemeral
}

// NodeStageVolume implements csi.NodeServer.
func (n *Node) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	c, s := n.call("NodeStageVolume", r.VolumeId), n.storage
	c.Request = r
	return serve(ctx, s, n.key(r.VolumeId), c, func() (*csi.NodeStageVolumeResponse, error) {
		switch {
		case s.config.NoStage:
			return nil, status.Errorf(codes.Unimplemented, "volumes need not be staged")
		case r.VolumeId == "":
			return nil, missing("volume_id")
		case r.StagingTargetPath == "":
			return nil, missing("staging_target_path")
		case r.VolumeCapability == nil:
			return nil, missing("volume_capability")
		}
		s.mu.Lock()
		v, err := n.attached(r.VolumeId, r.PublishContext)
		at := n.staged[r.VolumeId]
		s.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case at != "" && at != r.StagingTargetPath:
			return nil, status.Errorf(codes.FailedPrecondition, "volume %s is staged at %s", r.VolumeId, at)
		case at == "" && !v.block:
			if info, err := os.Stat(r.StagingTargetPath); err != nil || !info.IsDir() {
				return nil, status.Errorf(codes.InvalidArgument, "staging_target_path %s: want a directory that exists", r.StagingTargetPath)
			}
			if err := n.mount(s.Data(r.VolumeId), r.StagingTargetPath, false); err != nil {
				return nil, status.Errorf(codes.Internal, "%v", err)
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		n.staged[r.VolumeId] = r.StagingTargetPath
		return &csi.NodeStageVolumeResponse{}, nil
	})
}

// NodeUnstageVolume implements csi.NodeServer.
func (n *Node) NodeUnstageVolume(ctx context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	c, s := n.call("NodeUnstageVolume", r.VolumeId), n.storage
	c.Request = r
	return serve(ctx, s, n.key(r.VolumeId), c, func() (*csi.NodeUnstageVolumeResponse, error) {
		switch {
		case r.VolumeId == "":
			return nil, missing("volume_id")
		case r.StagingTargetPath == "":
			return nil, missing("staging_target_path")
		}
		s.mu.Lock()
		for at, p := range n.published {
			if p.VolumeId == r.VolumeId {
				s.mu.Unlock()
				return nil, status.Errorf(codes.FailedPrecondition, "volume %s is still published at %s", r.VolumeId, at)
			}
		}
		s.mu.Unlock()
		if err := unmount(r.StagingTargetPath); err != nil {
			return nil, status.Errorf(codes.Internal, "%v", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(n.staged, r.VolumeId)
		return &csi.NodeUnstageVolumeResponse{}, nil
	})
}

// NodePublishVolume implements csi.NodeServer.
func (n *Node) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	c, s := n.call("NodePublishVolume", r.VolumeId), n.storage
	c.Request = r
	return serve(ctx, s, n.key(r.VolumeId), c, func() (*csi.NodePublishVolumeResponse, error) {
		switch {
		case r.VolumeId == "":
			return nil, missing("volume_id")
		case r.TargetPath == "":
			return nil, missing("target_path")
		case r.VolumeCapability == nil:
			return nil, missing("volume_capability")
		}
		if r.VolumeContext[ephemeralKey] == "true" {
			if err := n.makeEphemeral(r.VolumeId); err != nil {
				return nil, status.Errorf(codes.Internal, "%v", err)
			}
		}
		s.mu.Lock()
		v, err := n.mayPublish(r)
		old := n.published[r.TargetPath]
		s.mu.Unlock()
		if err != nil {
			return nil, err
		}
		if old == nil {
			if err := n.mount(s.Data(r.VolumeId), r.TargetPath, r.Readonly); err != nil {
				return nil, status.Errorf(codes.Internal, "%v", err)
			}
		}
		if group := r.VolumeCapability.GetMount().GetVolumeMountGroup(); group != "" && !v.block {
			if err := giveTo(s.Data(r.VolumeId), group); err != nil {
				return nil, status.Errorf(codes.Internal, "volume_mount_group: %v", err)
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		n.published[r.TargetPath] = r
		return &csi.NodePublishVolumeResponse{}, nil
	})
}

// mayPublish validates a request against the node's state.
func (n *Node) mayPublish(r *csi.NodePublishVolumeRequest) (*volume, error) {
	v, err := n.attached(r.VolumeId, r.PublishContext)
	if err != nil {
		return nil, err
	}
	if v.block != (r.VolumeCapability.GetBlock() != nil) {
		return nil, status.Errorf(codes.InvalidArgument, "volume %s has the other access type", r.VolumeId)
	}
	needsStaging := !n.storage.config.NoStage && !v.ephemeral
	if at := n.staged[r.VolumeId]; needsStaging && (at == "" || at != r.StagingTargetPath) {
		return nil, status.Errorf(codes.FailedPrecondition, "volume %s is not staged at %q", r.VolumeId, r.StagingTargetPath)
	}
	for at, other := range n.published {
		switch {
		case at == r.TargetPath && (other.VolumeId != r.VolumeId || other.Readonly != r.Readonly):
			return nil, status.Errorf(codes.AlreadyExists, "volume %s is at %s, with readonly %v", other.VolumeId, at, other.Readonly)
		case at != r.TargetPath && other.VolumeId == r.VolumeId && r.VolumeCapability.AccessMode.GetMode() == csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER:
			return nil, status.Errorf(codes.FailedPrecondition, "volume %s has a single writer, at %s", r.VolumeId, at)
		}
	}
	return v, nil
}

// makeEphemeral creates an inline ephemeral volume.
func (n *Node) makeEphemeral(id string) error {
	s := n.storage
	s.mu.Lock()
	known := s.volumes[id] != nil
	s.mu.Unlock()
	if known {
		return nil
	}
	spec := &csi.Volume{VolumeId: id, CapacityBytes: 1 << 20}
	v := &volume{ephemeral: true, spec: spec, attached: map[string]*csi.ControllerPublishVolumeRequest{}}
	if err := s.fill(v, ""); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.volumes[id] = v
	return nil
}

// NodeUnpublishVolume implements csi.NodeServer.
func (n *Node) NodeUnpublishVolume(ctx context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	c, s := n.call("NodeUnpublishVolume", r.VolumeId), n.storage
	c.Request = r
	return serve(ctx, s, n.key(r.VolumeId), c, func() (*csi.NodeUnpublishVolumeResponse, error) {
		switch {
		case r.VolumeId == "":
			return nil, missing("volume_id")
		case r.TargetPath == "":
			return nil, missing("target_path")
		}
		err := unmount(r.TargetPath)
		if err == nil {
			err = os.Remove(r.TargetPath)
		}
		if err != nil && !os.IsNotExist(err) {
			return nil, status.Errorf(codes.Internal, "%v", err)
		}
		s.mu.Lock()
		delete(n.published, r.TargetPath)
		v := s.volumes[r.VolumeId]
		gone := v != nil && v.ephemeral && !n.has(r.VolumeId)
		if gone {
			delete(s.volumes, r.VolumeId)
		}
		s.mu.Unlock()
		if gone {
			if err := files.RemoveAll(s.Data(r.VolumeId)); err != nil {
				return nil, status.Errorf(codes.Internal, "%v", err)
			}
		}
		return &csi.NodeUnpublishVolumeResponse{}, nil
	})
}

// at returns the volume at a path.
func (n *Node) at(id, path string) (*volume, error) {
	switch {
	case id == "":
		return nil, missing("volume_id")
	case path == "":
		return nil, missing("volume_path")
	}
	v, err := n.storage.find(id)
	if err != nil {
		return nil, err
	}
	if p := n.published[path]; n.staged[id] != path && (p == nil || p.VolumeId != id) {
		return nil, status.Errorf(codes.NotFound, "volume %s is not at %s", id, path)
	}
	return v, nil
}

// NodeExpandVolume implements csi.NodeServer.
func (n *Node) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	c, s := n.call("NodeExpandVolume", r.VolumeId), n.storage
	c.Request = r
	return serve(ctx, s, n.key(r.VolumeId), c, func() (*csi.NodeExpandVolumeResponse, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		v, err := n.at(r.VolumeId, r.VolumePath)
		if err != nil {
			return nil, err
		}
		if want := r.CapacityRange.GetRequiredBytes(); want > v.spec.CapacityBytes {
			return nil, status.Errorf(codes.OutOfRange, "volume %s has %d bytes, and not %d", r.VolumeId, v.spec.CapacityBytes, want)
		}
		v.usable = v.spec.CapacityBytes
		return &csi.NodeExpandVolumeResponse{CapacityBytes: v.usable}, nil
	})
}

// NodeGetVolumeStats implements csi.NodeServer.
func (n *Node) NodeGetVolumeStats(_ context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	n.storage.mu.Lock()
	v, err := n.at(r.VolumeId, r.VolumePath)
	var total int64
	if err == nil {
		total = v.usable
	}
	n.storage.mu.Unlock()
	if err != nil {
		return nil, err
	}
	bytes := &csi.VolumeUsage{Unit: csi.VolumeUsage_BYTES, Total: total}
	if v.block {
		return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{bytes}}, nil
	}
	files := &csi.VolumeUsage{Unit: csi.VolumeUsage_INODES}
	err = filepath.WalkDir(n.storage.Data(r.VolumeId), func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil && info.Mode().IsRegular() {
			bytes.Used += info.Size()
		}
		files.Used++
		return err
	})
	if err != nil {
		return nil, status.Errorf(codes.Internal, "%v", err)
	}
	bytes.Available = max(0, bytes.Total-bytes.Used)
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{bytes, files}}, nil
}
