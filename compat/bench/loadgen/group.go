package main

import (
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A member without news rests before its next heartbeat: while a new group waits for its next assignment, so long that the
// broker has time to breathe, and after a departure, when it only waits for a moment, hardly at all.
const restToJoin, restMinToJoin, restToMove = 200 * time.Microsecond, 10 * time.Millisecond, 5 * time.Millisecond

// standing is what the members know of the assignment. It is stable when all are in the same epoch, each has work, and
// every partition has an owner.
type standing struct {
	sync.Mutex
	members, partitions int
	epochs              map[int32]int
	owners              map[int32]int
	busy                int // members with work
	stable              chan struct{}
	at                  time.Time
}

func newStanding(partitions int) *standing {
	return &standing{partitions: partitions, epochs: map[int32]int{}, owners: map[int32]int{}}
}

// await begins a phase that ends when that many members are in a stable assignment.
func (s *standing) await(members int) {
	s.members, s.stable = members, make(chan struct{})
}

// count adds a member as it is now, or with -1 takes it out.
func (s *standing) count(m *groupMember, by int) {
	add(s.epochs, m.epoch, by)
	has := false
	for _, one := range m.owned {
		for _, partition := range one.partitions {
			add(s.owners, partition, by)
			has = true
		}
	}
	if has {
		s.busy += by
	}
}

func add(counts map[int32]int, key int32, by int) {
	if counts[key] += by; counts[key] == 0 {
		delete(counts, key)
	}
}

func (s *standing) check() {
	if len(s.epochs) != 1 || s.busy != s.members || len(s.owners) != s.partitions {
		return
	}
	for _, members := range s.epochs {
		if members == s.members {
			s.at = time.Now()
			close(s.stable)
		}
	}
}

// beat sends the heartbeats of some members over one connection until the group is stable.
func (s *standing) beat(c *conn, members []*groupMember, p *protocol, topic string, rest time.Duration) error {
	type rested struct {
		m   *groupMember
		due time.Time
	}
	ready, resting := append([]*groupMember{}, members...), []rested{}
	for {
		select {
		case <-s.stable:
			return nil
		default:
		}
		for now := time.Now(); len(resting) > 0 && !resting[0].due.After(now); resting = resting[1:] {
			ready = append(ready, resting[0].m)
		}
		if len(ready) == 0 {
			select {
			case <-s.stable:
			case <-time.After(time.Until(resting[0].due)):
			}
			continue
		}
		m := ready[0]
		ready = ready[1:]
		before := *m
		changed, _, err := m.heartbeat(c, p, topic)
		if err != nil {
			return err
		}
		if !changed {
			resting = append(resting, rested{m, time.Now().Add(rest)})
			continue
		}
		s.Lock()
		if before.epoch != 0 {
			s.count(&before, -1)
		}
		s.count(m, 1)
		select {
		case <-s.stable:
		default:
			s.check()
		}
		s.Unlock()
		ready = append(ready, m)
	}
}

// heartbeats lets all members send heartbeats until the group is stable, and returns when it was.
func (s *standing) heartbeats(conns []*conn, members []*groupMember, p *protocol, topic string, rest time.Duration) (time.Time, error) {
	s.await(len(members))
	var group sync.WaitGroup
	var once sync.Once
	var failure error // the first one
	for i, c := range conns {
		own := []*groupMember{}
		for k := i; k < len(members); k += len(conns) {
			own = append(own, members[k])
		}
		group.Go(func() {
			if err := s.beat(c, own, p, topic, rest); err != nil {
				once.Do(func() { failure = err })
				for _, other := range conns {
					other.SetDeadline(time.Now()) // they would wait for these members
				}
			}
		})
	}
	group.Wait()
	return s.at, failure
}

// heartbeatRound has all members join, one leave, and then the others.
func heartbeatRound(o *options, p *protocol, group string, conns []*conn) (joining, leaving time.Duration, err error) {
	members := make([]*groupMember, o.members)
	for i := range members {
		members[i] = &groupMember{group: group, id: memberID(i)}
	}
	now, started := newStanding(o.partitions), time.Now()
	at, err := now.heartbeats(conns, members, p, o.topic, max(restMinToJoin, restToJoin*time.Duration(len(members))))
	if err != nil {
		return 0, 0, err
	}
	joining = at.Sub(started)
	time.Sleep(o.pause)
	gone, rest := members[0], members[1:]
	now.count(gone, -1)
	started = time.Now()
	if err := gone.leave(conns[0], p, o.topic); err != nil {
		return 0, 0, err
	}
	if at, err = now.heartbeats(conns, rest, p, o.topic, restToMove); err != nil {
		return 0, 0, err
	}
	leaving = at.Sub(started)
	for _, m := range rest {
		if err := m.leave(conns[0], p, o.topic); err != nil {
			return 0, 0, err
		}
	}
	return joining, leaving, nil
}

func (m *groupMember) leave(c *conn, p *protocol, topic string) error {
	m.epoch, m.reported = leaves, true
	_, _, err := m.heartbeat(c, p, topic)
	return err
}

// classicRound does the same with JoinGroup and SyncGroup, which wait for other members and need a connection for each.
func classicRound(members []*member) (joining, leaving time.Duration, err error) {
	settle := func(some []*member) (time.Duration, error) {
		started, complete := time.Now(), make(chan struct{})
		err := each(some, func(m *member) error { return m.settle(len(some), complete) })
		return time.Since(started), err
	}
	if joining, err = settle(members); err != nil {
		return 0, 0, err
	}
	started := time.Now()
	if err := leave(members[:1]); err != nil {
		return 0, 0, err
	}
	left := time.Since(started)
	if leaving, err = settle(members[1:]); err != nil {
		return 0, 0, err
	}
	return joining, left + leaving, leave(members[1:])
}

// runGroup lets -members members of a new group join, and one of them leave, again and again.
func runGroup(o *options) (map[string]any, error) {
	p, known := protocols[o.kind]
	if !known && o.kind != "classic" {
		return nil, fmt.Errorf("no kind of group is called %q", o.kind)
	}
	count := min(o.conns, o.members)
	if !known {
		count = o.members
	}
	conns, err := dialAll(o, count)
	if err != nil {
		return nil, err
	}
	joins, leavings := &latencies{}, &latencies{}
	began := time.Now()
	for round := 0; round == 0 || time.Since(began) < o.duration; round++ {
		group := fmt.Sprintf("loadgen-%s-%d-%d", o.kind, os.Getpid(), round)
		for _, c := range conns {
			c.SetDeadline(time.Now().Add(120 * time.Second))
		}
		if _, err := findCoordinator(conns[0], coordinatesGroup, group); err != nil {
			return nil, err
		}
		var joining, leaving time.Duration
		if known {
			joining, leaving, err = heartbeatRound(o, &p, group, conns)
		} else {
			members := make([]*member, len(conns))
			for i, c := range conns {
				members[i] = &member{group: group, c: c}
			}
			joining, leaving, err = classicRound(members)
		}
		if err != nil {
			return nil, err
		}
		joins.add(joining)
		leavings.add(leaving)
	}
	return map[string]any{"join_us": joins.report(), "leave_us": leavings.report(), "rounds": joins.count}, nil
}

// runGroups makes -total groups with one member each, over -conns connections. With -keep they stay until standard
// input ends.
func runGroups(o *options) (map[string]any, error) {
	p, known := protocols[o.kind]
	if !known && o.kind != "classic" {
		return nil, fmt.Errorf("no kind of group is called %q", o.kind)
	}
	conns, err := dialAll(o, o.conns)
	if err != nil {
		return nil, err
	}
	if _, err := findCoordinator(conns[0], coordinatesGroup, "loadgen"); err != nil {
		return nil, err
	}
	var next atomic.Int64
	var workers sync.WaitGroup
	failures := make([]error, len(conns))
	for i, c := range conns {
		workers.Go(func() {
			joined := []*groupMember{}
			for number := int(next.Add(1)); number <= o.total && failures[i] == nil; number = int(next.Add(1)) {
				group := fmt.Sprintf("loadgen-%s-%d-%d", o.kind, os.Getpid(), number)
				if known {
					m := &groupMember{group: group, id: memberID(number)}
					_, _, failures[i] = m.heartbeat(c, &p, o.topic)
					joined = append(joined, m)
				} else {
					failures[i] = (&member{group: group, c: c}).settle(1, make(chan struct{}))
				}
			}
			// The partitions of a share group are only assigned later: all groups wait for that at the same time.
			for _, m := range joined {
				if failures[i] == nil {
					failures[i] = m.takeWork(c, &p, o.topic)
				}
			}
		})
	}
	workers.Wait()
	for _, err := range failures {
		if err != nil {
			return nil, err
		}
	}
	if o.keep {
		o.afterwards = func() { _, _ = io.Copy(io.Discard, os.Stdin) }
	}
	return map[string]any{"groups": o.total}, nil
}

// takeWork sends heartbeats until the only member of a group has its work, and the coordinator knows that.
func (m *groupMember) takeWork(c *conn, p *protocol, topic string) error {
	for deadline := time.Now().Add(30 * time.Second); len(m.owned) == 0 || !m.reported; {
		changed, _, err := m.heartbeat(c, p, topic)
		if err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s gets no assignment", m.group)
		}
		if !changed && len(m.owned) == 0 {
			time.Sleep(time.Millisecond)
		}
	}
	return nil
}
