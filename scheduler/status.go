package scheduler

import (
	"context"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

// reasonWaitingForGang is no failure: every gang is incomplete while it is being created. Pods keep kube-scheduler's reasons.
const reasonWaitingForGang = "WaitingForGang"

// refuse tells the user why a unit waits: an event, and for pods the PodScheduled condition, and where room is kept for them.
func (s *Scheduler) refuse(ctx context.Context, u *Unit, reason, message string) {
	message = u.key.kind.words.Replace(message)
	if reason == reasonWaitingForGang {
		if !s.queue.muted(u.key, message) && s.queue.news(u.key, message) {
			s.recorder.Event(u.Object, corev1.EventTypeNormal, reason, "%s", message)
		}
		return
	}
	if reason == corev1.PodReasonUnschedulable && u.Pod.Status.NominatedNodeName == s.cache.claimOf(u.key) && s.queue.muted(u.key, message) {
		return
	}
	if s.queue.news(u.key, message) {
		s.recorder.Event(u.Object, corev1.EventTypeWarning, "FailedScheduling", "%s", message)
	}
	if !u.key.kind.isPods() {
		return
	}
	want := corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: reason, Message: message}
	if has(u.Pod, want) && u.Pod.Status.NominatedNodeName == s.cache.claimOf(u.key) {
		return
	}
	s.binding.Go(func() {
		_, err := client.For(s.client, kind.Pod).MutateStatus(ctx, u.key.Namespace, u.key.Name, func(p *corev1.Pod) error {
			if p.UID == u.Object.GetUID() && p.Spec.NodeName == "" {
				setCondition(p, want)
				p.Status.NominatedNodeName = s.cache.settledClaimOf(u.key) // by now
			}
			return nil
		})
		if err != nil && ctx.Err() == nil && !apierrors.IsNotFound(err) {
			s.log.Info("writing the PodScheduled condition failed", zap.Stringer("unit", u.key), zap.Error(err))
		}
	})
}

func has(p *corev1.Pod, want corev1.PodCondition) bool {
	for _, c := range p.Status.Conditions {
		if c.Type == want.Type {
			return c.Status == want.Status && c.Reason == want.Reason && c.Message == want.Message
		}
	}
	return false
}

func setCondition(p *corev1.Pod, want corev1.PodCondition) {
	want.ObservedGeneration = p.Generation
	podrules.SetCondition(p, want)
}
