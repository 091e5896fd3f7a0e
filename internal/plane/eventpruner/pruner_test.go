package eventpruner

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestATimeInTheFutureDoesNotKeepAnEvent(t *testing.T) {
	created := time.Now()
	e := &corev1.Event{LastTimestamp: metav1.NewTime(created.Add(48 * time.Hour))}
	e.CreationTimestamp = metav1.NewTime(created)
	require.Equal(t, created, lastChange(e, created.Add(3*time.Hour)))
	require.Equal(t, e.LastTimestamp.Time, lastChange(e, created.Add(49*time.Hour)))
}
