package podautoscaler

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/usage/metrics"
)

var epoch = time.Unix(1e9, 0)

func defaults(t *testing.T) *Config {
	c := &Config{}
	require.NoError(t, c.complete())
	return c
}

func quantity(text string) *resource.Quantity { return new(resource.MustParse(text)) }

// percentOf returns a metric with a CPU utilization target.
func percentOf(target int32) autoscalingv2.MetricSpec {
	return autoscalingv2.MetricSpec{Type: autoscalingv2.ResourceMetricSourceType, Resource: &autoscalingv2.ResourceMetricSource{
		Name: corev1.ResourceCPU, Target: autoscalingv2.MetricTarget{Type: autoscalingv2.UtilizationMetricType, AverageUtilization: &target},
	}}
}

func external(target autoscalingv2.MetricTarget) autoscalingv2.MetricSpec {
	return autoscalingv2.MetricSpec{Type: autoscalingv2.ExternalMetricSourceType, External: &autoscalingv2.ExternalMetricSource{
		Metric: autoscalingv2.MetricIdentifier{Name: "queue"}, Target: target,
	}}
}

func newState(current, least, most int32, specs ...autoscalingv2.MetricSpec) state {
	return state{
		autoscaler: &autoscalingv2.HorizontalPodAutoscaler{Spec: autoscalingv2.HorizontalPodAutoscalerSpec{MinReplicas: &least, MaxReplicas: most, Metrics: specs}},
		scale:      &autoscalingv1.Scale{Spec: autoscalingv1.ScaleSpec{Replicas: current}, Status: autoscalingv1.ScaleStatus{Replicas: current}},
		readings:   make([]reading, len(specs)),
	}
}

// addPod adds a pod that requests one CPU and has run for an hour. used is in millicores; -1 means not measured.
func (s *state) addPod(used int64, change ...func(*corev1.Pod)) {
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("p", len(s.pods))},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Resources: corev1.ResourceRequirements{
			Requests: corev1.ResourceList{corev1.ResourceCPU: *quantity("1")}}}}},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, StartTime: &metav1.Time{Time: epoch.Add(-time.Hour)}, Conditions: []corev1.PodCondition{
			{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(epoch.Add(-time.Hour))},
		}},
	}
	for _, f := range change {
		f(p)
	}
	s.pods = append(s.pods, p)
	for i := range s.readings {
		if used < 0 {
			continue
		}
		if s.readings[i].pods == nil {
			s.readings[i].pods = map[string]sample{}
		}
		s.readings[i].pods[p.Name] = sample{used, epoch, 15 * time.Second}
	}
}

func reason(d decision, t autoscalingv2.HorizontalPodAutoscalerConditionType) string {
	c := find(d.status.Conditions, t)
	if c == nil {
		return ""
	}
	return fmt.Sprint(c.Status, " ", c.Reason)
}

func pending(p *corev1.Pod) { p.Status.Phase = corev1.PodPending }

func newlyStarted(p *corev1.Pod) {
	p.Status.StartTime = &metav1.Time{Time: epoch.Add(-20 * time.Second)}
	p.Status.Conditions[0].LastTransitionTime = metav1.NewTime(epoch.Add(-10 * time.Second))
}

func neverReady(p *corev1.Pod) {
	p.Status.Conditions[0].Status = corev1.ConditionFalse
	p.Status.Conditions[0].LastTransitionTime = metav1.NewTime(epoch.Add(-time.Hour + 10*time.Second))
}

func deleted(p *corev1.Pod) { p.DeletionTimestamp = &metav1.Time{} }

// Each pod requests one CPU, and the target is half of that.
func TestLongSelectorIsNotParsed(t *testing.T) {
	longest := strings.Repeat("a,", 32_767) + "ab"
	_, err := parseSelector(longest)
	require.NoError(t, err)
	_, err = parseSelector(longest + "c")
	require.EqualError(t, err, "it has 65537 bytes, want at most 65536")
}

func TestPodsCount(t *testing.T) {
	type pods []struct {
		used   int64
		change func(*corev1.Pod)
	}
	for name, c := range map[string]struct {
		pods pods
		want int32
	}{
		"on target":                              {pods{{500, nil}, {500, nil}}, 2},
		"within the tolerance":                   {pods{{550, nil}, {550, nil}}, 2},
		"too much":                               {pods{{700, nil}, {700, nil}}, 3},
		"too little":                             {pods{{200, nil}, {200, nil}, {200, nil}}, 2},
		"pods that end don't count":              {pods{{900, nil}, {0, deleted}}, 2},
		"pending pods are on their way":          {pods{{900, nil}, {-1, pending}}, 2},
		"pending pods are not enough":            {pods{{1900, nil}, {-1, pending}}, 4},
		"a start does not scale up":              {pods{{450, nil}, {4000, newlyStarted}}, 2},
		"one that was never ready does neither":  {pods{{450, nil}, {4000, neverReady}}, 2},
		"the unknown might be busy":              {pods{{100, nil}, {100, nil}, {-1, nil}}, 3},
		"the unknown might be idle":              {pods{{700, nil}, {-1, nil}}, 2},
		"the unknown never turn the way round":   {pods{{600, nil}, {-1, nil}, {-1, nil}}, 3},
		"the unknown matter less among the many": {pods{{100, nil}, {100, nil}, {100, nil}, {100, nil}, {100, nil}, {-1, nil}}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(int32(len(c.pods)), 1, 20, percentOf(50))
			for _, p := range c.pods {
				if p.change == nil {
					s.addPod(p.used)
				} else {
					s.addPod(p.used, p.change)
				}
			}
			e := defaults(t).evaluate(s, 0, epoch)
			require.NoError(t, e.err)
			require.Equal(t, c.want, e.replicas)
		})
	}
}

func TestSharedValues(t *testing.T) {
	whole := autoscalingv2.MetricTarget{Type: autoscalingv2.ValueMetricType, Value: quantity("100")}
	share := autoscalingv2.MetricTarget{Type: autoscalingv2.AverageValueMetricType, AverageValue: quantity("10")}
	for _, c := range []struct {
		target          autoscalingv2.MetricTarget
		current         int32
		total           string
		want            int32
		value, perReady string
	}{
		{whole, 2, "105", 2, "105", ""}, {whole, 2, "150", 3, "150", ""}, {whole, 2, "50", 1, "50", ""}, {whole, 0, "1", 1, "1", ""}, {whole, 0, "0", 0, "0", ""},
		{share, 2, "21", 2, "", "10500m"}, {share, 2, "50", 5, "", "25"}, {share, 0, "25", 3, "", "0"}, {share, 3, "0", 0, "", "0"},
		{share, 1, "9000000000000", 1<<31 - 1, "", "9T"},
	} {
		s := newState(c.current, 0, 9, external(c.target))
		for range c.current {
			s.addPod(-1)
		}
		s.readings[0].total = quantity(c.total).MilliValue()
		e := defaults(t).evaluate(s, 0, epoch)
		require.NoError(t, e.err)
		require.Equal(t, c.want, e.replicas, "%+v", c)
		now := e.status.External.Current
		if c.value != "" {
			require.Equal(t, c.value, now.Value.String())
		} else {
			require.Equal(t, c.perReady, now.AverageValue.String())
		}
	}
}

func TestBoundsAndFailures(t *testing.T) {
	zeroed := func(s *state) {
		s.autoscaler.Status.Conditions = []autoscalingv2.HorizontalPodAutoscalerCondition{{Type: autoscalingv2.ScaledToZero, Status: corev1.ConditionTrue}}
	}
	queue := external(autoscalingv2.MetricTarget{AverageValue: quantity("10")})
	failed := reading{err: errors.New("injected")}
	for name, c := range map[string]struct {
		current, least, most int32
		specs                []autoscalingv2.MetricSpec
		queue                int64
		change               func(*state)
		want                 int32
		active, limited      string
		told                 int
	}{
		"above the most":             {9, 1, 5, []autoscalingv2.MetricSpec{queue}, 0, nil, 5, "", "", 0},
		"below the least":            {1, 3, 5, []autoscalingv2.MetricSpec{queue}, 0, nil, 3, "", "", 0},
		"a person said zero":         {0, 1, 5, []autoscalingv2.MetricSpec{queue}, 99, nil, 0, "False ScalingDisabled", "", 0},
		"to zero":                    {1, 0, 5, []autoscalingv2.MetricSpec{queue}, 0, nil, 0, "True ValidMetricFound", "False DesiredWithinRange", 0},
		"from zero":                  {0, 0, 5, []autoscalingv2.MetricSpec{queue}, 25, zeroed, 3, "True ValidMetricFound", "False DesiredWithinRange", 0},
		"zero is no longer allowed":  {0, 2, 5, []autoscalingv2.MetricSpec{queue}, 0, zeroed, 2, "True ValidMetricFound", "False DesiredWithinRange", 0},
		"more than may be":           {4, 1, 5, []autoscalingv2.MetricSpec{queue}, 900, nil, 5, "True ValidMetricFound", "True TooManyReplicas", 0},
		"more than may be at a time": {4, 1, 50, []autoscalingv2.MetricSpec{queue}, 900, nil, 8, "True ValidMetricFound", "True ScaleUpLimit", 0},
		"fewer than may be":          {4, 3, 5, []autoscalingv2.MetricSpec{queue}, 1, nil, 3, "True ValidMetricFound", "True TooFewReplicas", 0},
		"nothing is known":           {4, 1, 5, []autoscalingv2.MetricSpec{queue}, 0, func(s *state) { s.readings[0] = failed }, 4, "False FailedGetExternalMetric", "", 2},
		"one knows, and wants more":  {4, 1, 9, []autoscalingv2.MetricSpec{queue, queue}, 60, func(s *state) { s.readings[0] = failed }, 6, "True ValidMetricFound", "False DesiredWithinRange", 1},
		"one knows, and wants less":  {4, 1, 9, []autoscalingv2.MetricSpec{queue, queue}, 10, func(s *state) { s.readings[0] = failed }, 4, "False FailedGetExternalMetric", "", 2},
		"the largest counts":         {4, 1, 9, []autoscalingv2.MetricSpec{queue, queue}, 10, func(s *state) { s.readings[0].total = 55000 }, 6, "True ValidMetricFound", "False DesiredWithinRange", 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(c.current, c.least, c.most, c.specs...)
			s.history.recommended = []moment{{c.current, epoch.Add(-time.Hour)}}
			for i := range s.readings {
				s.readings[i].total = c.queue * 1000
			}
			if c.change != nil {
				c.change(&s)
			}
			d := defaults(t).recommend(s, epoch)
			require.Equal(t, c.want, d.replicas)
			require.Equal(t, c.want != c.current, d.rescale)
			require.Equal(t, c.active, reason(d, autoscalingv2.ScalingActive))
			require.Equal(t, c.limited, reason(d, autoscalingv2.ScalingLimited))
			require.Len(t, d.notices, c.told)
			if d.rescale {
				require.Equal(t, "True SucceededRescale", reason(d, autoscalingv2.AbleToScale))
				require.Equal(t, c.want == 0, reason(d, autoscalingv2.ScaledToZero) == "True ScaledToZero")
			}
		})
	}
}

// follow returns the replica counts for a sequence of queue lengths, evaluated every 15 seconds.
func follow(t *testing.T, b *autoscalingv2.HorizontalPodAutoscalerBehavior, current int32, lengths ...int64) (out []int32) {
	var h history
	for i, n := range lengths {
		s := newState(current, 1, 100, external(autoscalingv2.MetricTarget{AverageValue: quantity("1")}))
		s.autoscaler.Spec.Behavior, s.history, s.readings[0].total = b, h, n*1000
		d := defaults(t).recommend(s, epoch.Add(time.Duration(i)*15*time.Second))
		current, h = d.replicas, d.history
		out = append(out, current)
	}
	return out
}

func rules(window int32, choice autoscalingv2.ScalingPolicySelect, policies ...autoscalingv2.HPAScalingPolicy) *autoscalingv2.HPAScalingRules {
	return &autoscalingv2.HPAScalingRules{StabilizationWindowSeconds: &window, SelectPolicy: &choice, Policies: policies}
}

func TestBehavior(t *testing.T) {
	const most, least, never = autoscalingv2.MaxChangePolicySelect, autoscalingv2.MinChangePolicySelect, autoscalingv2.DisabledPolicySelect
	pods := func(n, seconds int32) autoscalingv2.HPAScalingPolicy {
		return autoscalingv2.HPAScalingPolicy{Type: autoscalingv2.PodsScalingPolicy, Value: n, PeriodSeconds: seconds}
	}
	percent := func(n, seconds int32) autoscalingv2.HPAScalingPolicy {
		return autoscalingv2.HPAScalingPolicy{Type: autoscalingv2.PercentScalingPolicy, Value: n, PeriodSeconds: seconds}
	}
	free := rules(0, most, percent(900, 15))
	for name, c := range map[string]struct {
		up, down *autoscalingv2.HPAScalingRules
		from     int32
		lengths  []int64
		want     []int32
	}{
		"pods per minute":           {rules(0, most, pods(2, 60)), free, 2, []int64{50, 50, 50, 50, 50}, []int32{4, 4, 4, 4, 6}},
		"percent, rounded up":       {rules(0, most, percent(10, 15)), free, 1, []int64{50, 50, 50}, []int32{2, 3, 4}},
		"the larger of two":         {rules(0, most, pods(4, 15), percent(100, 15)), free, 2, []int64{50, 50, 50}, []int32{6, 12, 24}},
		"the smaller of two":        {rules(0, least, pods(4, 15), percent(100, 15)), free, 2, []int64{50, 50, 50}, []int32{4, 8, 12}},
		"never up":                  {rules(0, never, pods(4, 15)), free, 2, []int64{50, 50}, []int32{2, 2}},
		"down, the larger of two":   {free, rules(0, most, pods(4, 15), percent(50, 15)), 20, []int64{1, 1, 1, 1}, []int32{10, 5, 1, 1}},
		"down, the smaller of two":  {free, rules(0, least, pods(4, 15), percent(50, 15)), 20, []int64{1, 1, 1, 1, 1}, []int32{16, 12, 8, 4, 2}},
		"never down":                {free, rules(0, never, pods(4, 15)), 20, []int64{1, 1}, []int32{20, 20}},
		"a peak must last":          {rules(30, most, percent(900, 15)), free, 5, []int64{50, 5, 50, 50, 50}, []int32{5, 5, 5, 50, 50}},
		"a valley must last":        {free, rules(30, most, percent(100, 15)), 50, []int64{5, 50, 5, 5, 5}, []int32{50, 50, 50, 5, 5}},
		"what was undone is undone": {rules(0, most, pods(2, 60)), free, 10, []int64{12, 10, 14, 14}, []int32{12, 10, 12, 12}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, follow(t, &autoscalingv2.HorizontalPodAutoscalerBehavior{ScaleUp: c.up, ScaleDown: c.down}, c.from, c.lengths...))
		})
	}
	t.Run("none", func(t *testing.T) {
		lengths := []int64{50, 50, 50, 50}
		for range 25 {
			lengths = append(lengths, 5)
		}
		got := follow(t, nil, 3, lengths...)
		require.Equal(t, []int32{6, 12, 24, 48}, got[:4])
		require.Equal(t, int32(50), got[22], "for five minutes the most that was wanted counts")
		require.Equal(t, int32(5), got[24])
	})
}

func TestTolerances(t *testing.T) {
	b := &autoscalingv2.HorizontalPodAutoscalerBehavior{ScaleUp: &autoscalingv2.HPAScalingRules{Tolerance: quantity("0")}, ScaleDown: &autoscalingv2.HPAScalingRules{Tolerance: quantity("0.5")}}
	got := defaults(t).tolerance(b)
	require.Equal(t, tolerance{0, 0.5}, got)
	require.True(t, got.covers(1) && got.covers(0.5))
	require.False(t, got.covers(1.001) || got.covers(0.499))
	require.Equal(t, tolerance{0.1, 0.1}, defaults(t).tolerance(nil))
}

func TestRequests(t *testing.T) {
	always := corev1.ContainerRestartPolicyAlways
	container := func(name, cpu string) corev1.Container {
		c := corev1.Container{Name: name}
		if cpu != "" {
			c.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: *quantity(cpu)}
		}
		return c
	}
	sidecar := container("side", "100m")
	sidecar.RestartPolicy = &always
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: corev1.PodSpec{
		InitContainers: []corev1.Container{sidecar, container("init", "9")}, Containers: []corev1.Container{container("a", "1"), container("b", "500m")},
	}}
	of := func(name string) int64 {
		got, err := requestsOf([]*corev1.Pod{p}, corev1.ResourceCPU, name)
		if err != nil {
			return -1
		}
		return got["p"]
	}
	require.Equal(t, []int64{1600, 500, 100, -1, -1}, []int64{of(""), of("b"), of("side"), of("init"), of("none")})
	p.Spec.Resources = &corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: *quantity("3")}}
	require.Equal(t, int64(3000), of(""), "what the pod says of itself")
	p.Spec.Resources, p.Spec.Containers[0] = nil, container("a", "")
	require.Equal(t, int64(-1), of(""))
}

func TestUsedBy(t *testing.T) {
	p := &metrics.PodMetrics{Containers: []metrics.ContainerMetrics{
		{Name: "a", Usage: corev1.ResourceList{corev1.ResourceCPU: *quantity("1"), corev1.ResourceMemory: *quantity("1")}},
		{Name: "b", Usage: corev1.ResourceList{corev1.ResourceCPU: *quantity("2")}},
	}}
	for _, c := range []struct {
		name      corev1.ResourceName
		container string
		want      int64 // -1: not known
	}{{"cpu", "", 3000}, {"cpu", "b", 2000}, {"cpu", "c", -1}, {"memory", "a", 1000}, {"memory", "", -1}} {
		got, ok := usedBy(p, c.name, c.container)
		if !ok {
			got = -1
		}
		require.Equal(t, c.want, got, "%+v", c)
	}
}

func TestPodFromBeforeTheClockWasSetBack(t *testing.T) {
	now := time.Unix(1e9, 0)
	before := metav1.NewTime(now.Add(10 * time.Hour))
	p := &corev1.Pod{Status: corev1.PodStatus{
		StartTime: &before, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: before}},
	}}
	require.False(t, defaults(t).starting(p, sample{at: now, window: time.Minute}, now))
	require.True(t, defaults(t).starting(p, sample{at: before.Add(time.Second), window: time.Minute}, now), "it has just started on a node whose clock is ahead")
}
