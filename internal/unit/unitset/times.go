package unitset

import (
	"cmp"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxSkew is how far ahead a timestamp can be and still come from a working clock.
const maxSkew = time.Minute

func seconds(n int32) time.Duration { return time.Duration(n) * time.Second }

func deadlineOf(set *set) time.Duration {
	return seconds(cmp.Or(set.Spec.ProgressDeadlineSeconds, 600))
}

// stamp returns a time as it will be stored, which is rounded down to a second.
func stamp(now time.Time) *metav1.Time { return new(metav1.NewTime(now).Rfc3339Copy()) }

// remaining returns what is left of a wait. One that began before the clock was set back is over.
func remaining(since *metav1.Time, wait time.Duration, now time.Time) time.Duration {
	if since == nil || wait <= 0 || since.Sub(now) > maxSkew {
		return 0
	}
	return max(0, since.Add(wait).Sub(now))
}
