package controlplane

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// ReadFrame reads the next event of a protobuf watch, a metav1.WatchEvent, into a buffer that it may grow.
func ReadFrame(body io.Reader, buffer []byte) ([]byte, error) {
	var header [4]byte
	if _, err := io.ReadFull(body, header[:]); err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint32(header[:]))
	frame := slices.Grow(buffer[:0], size)[:size]
	_, err := io.ReadFull(body, frame)
	return frame, err
}

// EventPod decodes an event: the event's own message has no envelope, its object has one.
func EventPod(frame []byte) (*corev1.Pod, error) {
	var event metav1.WatchEvent
	if err := event.Unmarshal(frame); err != nil {
		return nil, err
	}
	var envelope runtime.Unknown
	if err := envelope.Unmarshal(bytes.TrimPrefix(event.Object.Raw, []byte("k8s\x00"))); err != nil {
		return nil, err
	}
	pod := &corev1.Pod{}
	return pod, pod.Unmarshal(envelope.Raw)
}
