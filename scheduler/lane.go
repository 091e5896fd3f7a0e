package scheduler

// lane holds the ready units of one namespace, or all of them if there is no Ranker. The order within a lane never changes, so a new
// rank costs nothing for each unit.
type lane struct {
	namespace string
	ready     entryHeap
	entries   []*entry // in any state, in the order of the queue
	rank      float64
	ranked    uint64 // rank holds while this is one more than queue.happens
}

// joinLane gives a new entry its lane.
func (q *queue) joinLane(e *entry) {
	var namespace string
	if q.rank != nil {
		namespace = e.unit.key.Namespace
	}
	if q.lanes[namespace] == nil {
		q.lanes[namespace] = &lane{namespace: namespace}
	}
	e.lane = q.lanes[namespace]
	e.lane.insert(e)
}

func (q *queue) leaveLane(e *entry) {
	if e.lane.remove(e); len(e.lane.entries) == 0 {
		delete(q.lanes, e.lane.namespace)
	}
}

// rerank brings a lane's rank up to date.
func (q *queue) rerank(l *lane) {
	if q.rank != nil && l.ranked != q.happens+1 {
		l.rank, l.ranked = q.rank(l.namespace), q.happens+1
	}
}

// first returns the ready entry that comes before all others, or nil.
func (q *queue) first() (first *entry) {
	for _, l := range q.lanes {
		if len(l.ready) == 0 {
			continue
		}
		if q.rerank(l); first == nil || l.ready[0].before(first) {
			first = l.ready[0]
		}
	}
	return first
}

// firstBefore returns the first ready entry if it comes before e.
func (q *queue) firstBefore(e *entry) *entry {
	q.rerank(e.lane)
	if first := q.first(); first != nil && first.before(e) {
		return first
	}
	return nil
}
