package csitest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/files"
)

// Mutable is the name of the volume parameter that a VolumeAttributesClass can modify.
const Mutable = "tier"

// AttachmentKey is the key that ControllerPublishVolume sets in the publish context. The Node service requires it in
// requests for an attached volume.
const AttachmentKey = "attachment"

// ControllerGetCapabilities implements csi.ControllerServer.
func (s *Storage) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	can := []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, csi.ControllerServiceCapability_RPC_LIST_VOLUMES, csi.ControllerServiceCapability_RPC_GET_CAPACITY,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS, csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_MODIFY_VOLUME,
	}
	if !s.config.NoAttach {
		can = append(can, csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME, csi.ControllerServiceCapability_RPC_PUBLISH_READONLY,
			csi.ControllerServiceCapability_RPC_LIST_VOLUMES_PUBLISHED_NODES)
	}
	if !s.config.NoExpansion {
		can = append(can, csi.ControllerServiceCapability_RPC_EXPAND_VOLUME)
	}
	if !s.config.NoSingleWriter {
		can = append(can, csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER)
	}
	out := &csi.ControllerGetCapabilitiesResponse{}
	for _, c := range can {
		out.Capabilities = append(out.Capabilities, &csi.ControllerServiceCapability{Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: c}}})
	}
	return out, nil
}

// idOf derives an ID from a name, so that a repeated call finds the result of the first.
func idOf(kind, name string) string {
	sum := sha256.Sum256([]byte(name))
	return kind + "-" + hex.EncodeToString(sum[:8])
}

// CreateVolume implements csi.ControllerServer.
func (s *Storage) CreateVolume(ctx context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	return serve(ctx, s, "volume "+r.Name, Call{Method: "CreateVolume", Volume: r.Name, Request: r}, func() (*csi.CreateVolumeResponse, error) {
		if r.Name == "" {
			return nil, missing("name")
		}
		if err := checkCapabilities(r.VolumeCapabilities); err != nil {
			return nil, err
		}
		if err := checkMutable(r.MutableParameters); err != nil {
			return nil, err
		}
		size := max(r.CapacityRange.GetRequiredBytes(), 1<<20)
		if limit := r.CapacityRange.GetLimitBytes(); limit > 0 && limit < size {
			return nil, status.Errorf(codes.OutOfRange, "capacity_range: %d bytes are the least, and the limit is %d", size, limit)
		}
		v := &volume{block: r.VolumeCapabilities[0].GetBlock() != nil, mutable: r.MutableParameters, usable: size,
			attached: map[string]*csi.ControllerPublishVolumeRequest{}, spec: &csi.Volume{VolumeId: idOf("vol", r.Name), CapacityBytes: size,
				ContentSource: r.VolumeContentSource, VolumeContext: maps.Clone(r.Parameters)}}
		s.mu.Lock()
		old := s.volumes[v.spec.VolumeId]
		s.mu.Unlock()
		if old != nil {
			has := old.spec.CapacityBytes
			tooLarge := r.CapacityRange.GetLimitBytes() > 0 && has > r.CapacityRange.LimitBytes
			if has < r.CapacityRange.GetRequiredBytes() || tooLarge || old.block != v.block {
				return nil, status.Errorf(codes.AlreadyExists, "there is a volume %q, with %d bytes, that is not as this one shall be", r.Name, has)
			}
			return &csi.CreateVolumeResponse{Volume: old.spec}, nil
		}
		source, err := s.source(r.VolumeContentSource)
		if err != nil {
			return nil, err
		}
		segments := s.segments()
		if len(segments) > 0 {
			may := wanted(r.AccessibilityRequirements, segments)
			at := slices.IndexFunc(may, func(m map[string]string) bool { return s.free(m) >= size })
			if at < 0 {
				return nil, status.Errorf(codes.ResourceExhausted, "no segment that may have the volume has %d bytes left", size)
			}
			v.spec.AccessibleTopology = []*csi.Topology{{Segments: may[at]}}
		} else if left := s.free(nil); left < size {
			return nil, status.Errorf(codes.ResourceExhausted, "%d bytes are left, and the volume needs %d", left, size)
		}
		if err := s.fill(v, source); err != nil {
			return nil, status.Errorf(codes.Internal, "%v", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.volumes[v.spec.VolumeId] = v
		return &csi.CreateVolumeResponse{Volume: v.spec}, nil
	})
}

func checkCapabilities(all []*csi.VolumeCapability) error {
	if len(all) == 0 {
		return missing("volume_capabilities")
	}
	for _, c := range all {
		if (c.GetBlock() == nil && c.GetMount() == nil) || c.GetAccessMode() == nil {
			return status.Errorf(codes.InvalidArgument, "a volume capability has an access type and an access mode")
		}
	}
	return nil
}

func checkMutable(p map[string]string) error {
	for k := range p {
		if k != Mutable {
			return status.Errorf(codes.InvalidArgument, "mutable_parameters: %q is unknown: want %s", k, Mutable)
		}
	}
	return nil
}

// wanted returns the topology segments that may hold a volume, the preferred ones first.
func wanted(r *csi.TopologyRequirement, segments []map[string]string) []map[string]string {
	terms := append(slices.Clone(r.GetPreferred()), r.GetRequisite()...)
	if len(terms) == 0 {
		return segments
	}
	var out []map[string]string
	for _, t := range terms {
		for _, m := range segments {
			if contains(m, t.Segments) {
				out = append(out, m)
			}
		}
	}
	return out
}

// contains reports whether a segment has all labels of a term.
func contains(segment, term map[string]string) bool {
	for k, v := range term {
		if segment[k] != v {
			return false
		}
	}
	return true
}

// free returns the capacity that is left in a segment. The segment is nil if nodes have no topology.
func (s *Storage) free(segment map[string]string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.left(segment)
}

func (v *volume) segment() map[string]string {
	if len(v.spec.AccessibleTopology) == 0 {
		return nil
	}
	return v.spec.AccessibleTopology[0].Segments
}

func (s *Storage) left(segment map[string]string) int64 {
	left := s.config.Capacity
	for _, v := range s.volumes {
		if maps.Equal(v.segment(), segment) {
			left -= v.spec.CapacityBytes
		}
	}
	return left
}

// source returns the path of a new volume's initial data, or "" if there is none.
func (s *Storage) source(from *csi.VolumeContentSource) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case from.GetSnapshot() != nil:
		id := from.GetSnapshot().SnapshotId
		if s.snapshots[id] == nil {
			return "", unknown("snapshot", id)
		}
		return s.snapshotData(id), nil
	case from.GetVolume() != nil:
		id := from.GetVolume().VolumeId
		_, err := s.find(id)
		return s.Data(id), err
	}
	return "", nil
}

// fill creates a volume's data. It starts over if an earlier call was interrupted.
func (s *Storage) fill(v *volume, source string) error {
	at := s.Data(v.spec.VolumeId)
	if err := files.RemoveAll(at); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	if source != "" {
		return copyData(source, at)
	}
	if !v.block {
		return os.Mkdir(at, 0o755)
	}
	if err := os.WriteFile(at, nil, 0o600); err != nil {
		return err
	}
	return os.Truncate(at, v.spec.CapacityBytes)
}

// copyData copies a directory, or a file with its holes filled.
func copyData(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return os.CopyFS(to, os.DirFS(from))
	}
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		_ = out.Close()
		return err
	}
	return out.Close()
}

// DeleteVolume implements csi.ControllerServer.
func (s *Storage) DeleteVolume(ctx context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	return serve(ctx, s, r.VolumeId, Call{Method: "DeleteVolume", Volume: r.VolumeId, Request: r}, func() (*csi.DeleteVolumeResponse, error) {
		if r.VolumeId == "" {
			return nil, missing("volume_id")
		}
		s.mu.Lock()
		v := s.volumes[r.VolumeId]
		if v != nil && (len(v.attached) > 0 || s.mounted(r.VolumeId)) {
			s.mu.Unlock()
			return nil, status.Errorf(codes.FailedPrecondition, "volume %s is in use", r.VolumeId)
		}
		delete(s.volumes, r.VolumeId)
		s.mu.Unlock()
		if v == nil {
			return &csi.DeleteVolumeResponse{}, nil
		}
		if err := files.RemoveAll(s.Data(r.VolumeId)); err != nil {
			return nil, status.Errorf(codes.Internal, "%v", err)
		}
		return &csi.DeleteVolumeResponse{}, nil
	})
}

// mounted reports whether a volume is staged or published on a node.
func (s *Storage) mounted(id string) bool {
	for _, n := range s.nodes {
		if n.has(id) {
			return true
		}
	}
	return false
}

// ValidateVolumeCapabilities implements csi.ControllerServer.
func (s *Storage) ValidateVolumeCapabilities(_ context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if r.VolumeId == "" {
		return nil, missing("volume_id")
	}
	if err := checkCapabilities(r.VolumeCapabilities); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v, err := s.find(r.VolumeId)
	if err != nil {
		return nil, err
	}
	for _, c := range r.VolumeCapabilities {
		if (c.GetBlock() != nil) != v.block {
			return &csi.ValidateVolumeCapabilitiesResponse{Message: "the volume has the other access type"}, nil
		}
	}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{
		VolumeContext: r.VolumeContext, VolumeCapabilities: r.VolumeCapabilities, Parameters: r.Parameters, MutableParameters: r.MutableParameters}}, nil
}

// page returns the requested page of a list.
func page[T any](all []T, token string, most int32) (part []T, next string, err error) {
	from := 0
	if token != "" {
		if from, err = strconv.Atoi(token); err != nil || from < 0 || from > len(all) {
			return nil, "", status.Errorf(codes.Aborted, "starting_token %q is none of this driver's", token)
		}
	}
	to := len(all)
	if most > 0 && from+int(most) < to {
		to = from + int(most)
		next = strconv.Itoa(to)
	}
	return all[from:to], next, nil
}

// ListVolumes implements csi.ControllerServer.
func (s *Storage) ListVolumes(_ context.Context, r *csi.ListVolumesRequest) (*csi.ListVolumesResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []*csi.ListVolumesResponse_Entry
	for _, id := range slices.Sorted(maps.Keys(s.volumes)) {
		v := s.volumes[id]
		all = append(all, &csi.ListVolumesResponse_Entry{Volume: v.spec, Status: &csi.ListVolumesResponse_VolumeStatus{PublishedNodeIds: slices.Sorted(maps.Keys(v.attached))}})
	}
	part, next, err := page(all, r.StartingToken, r.MaxEntries)
	if err != nil {
		return nil, err
	}
	return &csi.ListVolumesResponse{Entries: part, NextToken: next}, nil
}

// GetCapacity implements csi.ControllerServer.
func (s *Storage) GetCapacity(_ context.Context, r *csi.GetCapacityRequest) (*csi.GetCapacityResponse, error) {
	segments := s.segments()
	if len(segments) == 0 {
		return &csi.GetCapacityResponse{AvailableCapacity: max(0, s.free(nil))}, nil
	}
	out := &csi.GetCapacityResponse{}
	for _, m := range segments {
		if contains(m, r.AccessibleTopology.GetSegments()) {
			out.AvailableCapacity += max(0, s.free(m))
		}
	}
	return out, nil
}

// ControllerExpandVolume implements csi.ControllerServer.
func (s *Storage) ControllerExpandVolume(ctx context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	return serve(ctx, s, r.VolumeId, Call{Method: "ControllerExpandVolume", Volume: r.VolumeId, Request: r}, func() (*csi.ControllerExpandVolumeResponse, error) {
		switch {
		case s.config.NoExpansion:
			return nil, status.Errorf(codes.Unimplemented, "volumes keep their size")
		case r.VolumeId == "":
			return nil, missing("volume_id")
		case r.CapacityRange == nil:
			return nil, missing("capacity_range")
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		v, err := s.find(r.VolumeId)
		if err != nil {
			return nil, err
		}
		left := s.left(v.segment())
		more := r.CapacityRange.RequiredBytes - v.spec.CapacityBytes
		if more > left {
			return nil, status.Errorf(codes.OutOfRange, "%d bytes are left, and the volume needs %d more", left, more)
		}
		if more > 0 {
			next := cloneVolume(v.spec)
			next.CapacityBytes += more
			v.spec = next
			if v.block {
				if err := os.Truncate(s.Data(r.VolumeId), next.CapacityBytes); err != nil {
					return nil, status.Errorf(codes.Internal, "%v", err)
				}
			}
		}
		onNode := !s.config.NoNodeExpansion && !v.block
		if !onNode {
			v.usable = v.spec.CapacityBytes
		}
		return &csi.ControllerExpandVolumeResponse{CapacityBytes: v.spec.CapacityBytes, NodeExpansionRequired: onNode && v.usable < v.spec.CapacityBytes}, nil
	})
}

func cloneVolume(v *csi.Volume) *csi.Volume {
	return &csi.Volume{VolumeId: v.VolumeId, CapacityBytes: v.CapacityBytes, VolumeContext: v.VolumeContext, ContentSource: v.ContentSource, AccessibleTopology: v.AccessibleTopology}
}

// ControllerModifyVolume implements csi.ControllerServer.
func (s *Storage) ControllerModifyVolume(ctx context.Context, r *csi.ControllerModifyVolumeRequest) (*csi.ControllerModifyVolumeResponse, error) {
	return serve(ctx, s, r.VolumeId, Call{Method: "ControllerModifyVolume", Volume: r.VolumeId, Request: r}, func() (*csi.ControllerModifyVolumeResponse, error) {
		if r.VolumeId == "" {
			return nil, missing("volume_id")
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		v, err := s.find(r.VolumeId)
		if err != nil {
			return nil, err
		}
		if err := checkMutable(r.MutableParameters); err != nil {
			return nil, err
		}
		v.mutable = r.MutableParameters
		return &csi.ControllerModifyVolumeResponse{}, nil
	})
}

// Parameters returns the mutable parameters of a volume.
func (s *Storage) Parameters(id string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.volumes[id]; v != nil {
		return maps.Clone(v.mutable)
	}
	return nil
}
