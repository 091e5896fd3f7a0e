package dashboard

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	logLines    = 1000
	crashLines  = 10
	maxLogBytes = 1 << 20

	// logReadTime limits the reading of a log that a custom kind streams endlessly.
	logReadTime = 2 * time.Second
)

type logs struct {
	Containers []container
	Container  string
	HasFailure bool // it is a unit that has had a failure
	Text       string
	Error      string // such as that the container has not started
}

// logs reads the end of the log subresource of a pod or a custom kind. For a pod, it prefers the container that is failing.
func (v *viewer) logs(ctx context.Context, p *page, o *objectPage) (*logs, error) {
	l := &logs{}
	path := p.Resource.path(o.Namespace, o.Name) + "/log"
	if p.Resource.Name() == "pods" {
		var pod corev1.Pod
		if err := convert(o.object, &pod); err != nil {
			return nil, err
		}
		if l.Containers = containersOf(&pod); len(l.Containers) > 0 {
			preferred := pod.Annotations["kubectl.kubernetes.io/default-container"]
			l.Container = cmp.Or(p.Param("container"), worstOf(l.Containers).Name, preferred, l.Containers[0].Name)
		}
		path += logQuery(l.Container, logLines, p.Param("previous") != "")
	} else if l.HasFailure = lastFailureOf(o) != nil; l.HasFailure && p.Param("previous") != "" {
		path += "?previous=true"
	}
	return l, v.readLog(ctx, path, l)
}

func logQuery(container string, lines int, previous bool) string {
	return "?" + url.Values{"container": {container}, "tailLines": {strconv.Itoa(lines)}, "previous": {strconv.FormatBool(previous)}}.Encode()
}

// addLastLines adds the end of the failed run's log to the containers that have crashed, if the viewer can read it.
func (v *viewer) addLastLines(ctx context.Context, p *page, o *objectPage, pod *corev1.Pod, containers []container) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	statuses := slices.Concat(pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses)
	for i := range containers {
		c := &containers[i]
		if !c.Crashed {
			continue
		}
		previous := slices.ContainsFunc(statuses, func(s corev1.ContainerStatus) bool { return s.Name == c.Name && s.State.Terminated == nil })
		var l logs
		if v.readLog(ctx, p.Resource.path(o.Namespace, o.Name)+"/log"+logQuery(c.Name, crashLines, previous), &l) == nil {
			c.LastLines = truncate(l.Text, maxValueBytes)
		}
	}
}

// readLog sets the Text and the Error of l. It fails only if the viewer may not read the log.
func (v *viewer) readLog(ctx context.Context, path string, l *logs) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	body, err := v.open(ctx, path, "*/*")
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) {
		return err
	} else if err != nil {
		l.Error = err.Error()
		return nil
	}
	defer body.Close()
	defer time.AfterFunc(logReadTime, cancel).Stop()
	var end tail
	if _, err := io.Copy(&end, body); err != nil && !errors.Is(err, context.Canceled) {
		l.Error = err.Error()
	}
	lines := strings.SplitAfter(string(end[max(0, len(end)-maxLogBytes):]), "\n")
	text := strings.ToValidUTF8(strings.Join(lines[max(0, len(lines)-logLines-1):], ""), "\uFFFD")
	l.Text = regexp.MustCompile(`\x1b\[[0-9;?]*[A-Za-z]`).ReplaceAllString(text, "") // terminal colors
	return nil
}

// tail keeps at least the last maxLogBytes that were written to it.
type tail []byte

func (t *tail) Write(data []byte) (int, error) {
	if *t = append(*t, data...); len(*t) > 2*maxLogBytes {
		*t = append((*t)[:0], (*t)[len(*t)-maxLogBytes:]...)
	}
	return len(data), nil
}
