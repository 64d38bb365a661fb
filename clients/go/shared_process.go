package klamm

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"
)

// A sharedProcess is a running "klamm embed --shared", which serves many clusters.
// While no request is waiting, it has no goroutine that a leak detector could report.
type sharedProcess struct {
	*child
	program string

	// The lock of shared guards these fields.
	lastID, users        int
	waiting              map[int]chan response // a channel is closed if the output ends
	written              chan struct{}         // closed when the latest request has been written
	isReading, isGreeted bool
	isRetired            bool
	failure              error // why no more responses will come
}

var shared struct {
	sync.Mutex
	current *sharedProcess // it gets the new clusters
}

type request struct {
	ID          int               `json:"id"`
	Start       json.RawMessage   `json:"start,omitempty"`
	Stop        bool              `json:"stop,omitempty"`
	Directory   string            `json:"directory,omitempty"`
	Environment map[string]string `json:"environment,omitempty"`
}

type response struct {
	ID              int
	Ready           *ready
	Version         string
	Error, Reason   string
	Warnings        []string
	NeedsNewProcess bool `json:"needs_new_process"`
}

var errEnded = errors.New("klamm ended unexpectedly, with all clusters of its process")

// startCluster starts a cluster in the shared process if possible, and returns it with the function that stops it.
func startCluster(ctx context.Context, program string, spec []byte, stopLimit time.Duration, ownProcess bool) (ready, func() error, error) {
	if ownProcess || os.Getenv("KLAMM_OWN_PROCESS") == "1" || isInSynctestBubble() {
		return startInOwnProcess(ctx, program, spec, stopLimit)
	}
	return startInSharedProcess(ctx, program, spec, stopLimit)
}

// isInSynctestBubble reports whether the caller runs inside testing/synctest. The channels of a bubble must not be
// used outside it, so its clusters cannot share a process. Only the first line of a stack trace names the bubble.
func isInSynctestBubble() bool {
	trace := make([]byte, 256)
	header, _, _ := strings.Cut(string(trace[:runtime.Stack(trace, false)]), "\n")
	return strings.Contains(header, "synctest")
}

func startInSharedProcess(ctx context.Context, program string, spec []byte, stopLimit time.Duration) (ready, func() error, error) {
	for {
		p, id, isNew, err := useSharedProcess(program)
		if err != nil {
			return ready{}, nil, err
		}
		directory, _ := os.Getwd()
		result, err := p.call(ctx, request{ID: id, Start: spec, Directory: directory, Environment: environment(stopLimit)})
		if result.Ready != nil {
			return *result.Ready, func() error { return p.stop(id, withKill(stopLimit)) }, nil
		}
		isUnfit := err != nil || result.NeedsNewProcess
		if ctx.Err() != nil {
			p.send(request{ID: id, Stop: true})
		}
		p.release(isUnfit)
		switch {
		case isUnfit && ctx.Err() != nil:
			return ready{}, nil, notReadyInTime(ctx)
		case isUnfit && !isNew: // an earlier test has killed the process, or has other variables
			continue
		case err != nil:
			return ready{}, nil, fmt.Errorf("klamm did not start: %w", err)
		}
		return ready{}, nil, notStarted(cmp.Or(result.Reason, result.Error))
	}
}

// useSharedProcess returns the process for a new cluster and an id for that cluster. The caller must release the process.
func useSharedProcess(program string) (p *sharedProcess, id int, isNew bool, err error) {
	shared.Lock()
	defer shared.Unlock()
	if p = shared.current; p == nil || p.program != program {
		if p != nil {
			p.retire()
		}
		started, err := startChild(program, stopTimeout, "embed", "--shared")
		if err != nil {
			return nil, 0, false, err
		}
		p, isNew = &sharedProcess{child: started, program: program, waiting: map[int]chan response{}}, true
		shared.current = p
	}
	p.users++
	p.lastID++
	return p, p.lastID, isNew, nil
}

// release ends a use of the process. With isUnfit, later clusters get a new process.
func (p *sharedProcess) release(isUnfit bool) {
	shared.Lock()
	defer shared.Unlock()
	if p.users--; isUnfit || p.isRetired {
		p.retire()
	}
}

// retire keeps new clusters away from the process, and ends it once it has none. The caller holds the lock.
func (p *sharedProcess) retire() {
	if p.isRetired = true; shared.current == p {
		shared.current = nil
	}
	if p.users == 0 {
		_ = p.end(0)
	}
}

func (p *sharedProcess) stop(id int, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	result, err := p.call(ctx, request{ID: id, Stop: true})
	p.release(err != nil)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("klamm: the cluster did not stop within %v", patience)
	} else if result.Error != "" {
		return errors.New(result.Error)
	}
	return err
}

// call sends a request, and waits for its response. It prints the response's warnings.
func (p *sharedProcess) call(ctx context.Context, r request) (response, error) {
	responses := make(chan response, 1)
	shared.Lock()
	if p.failure != nil {
		close(responses)
	} else if p.waiting[r.ID] = responses; !p.isReading {
		p.isReading = true
		go p.read()
	}
	shared.Unlock()
	p.send(r)
	select {
	case <-ctx.Done():
		return response{}, ctx.Err()
	case result, ok := <-responses:
		for _, warning := range result.Warnings {
			fmt.Fprintln(os.Stderr, warning)
		}
		if ok {
			return result, nil
		}
	}
	shared.Lock()
	defer shared.Unlock()
	return response{}, p.failure
}

// send writes a request in the background, because a process that hangs does not read.
func (p *sharedProcess) send(r request) {
	line, _ := json.Marshal(r)
	shared.Lock()
	defer shared.Unlock()
	previous, written := p.written, make(chan struct{})
	p.written = written
	go func() {
		defer close(written)
		if previous != nil {
			<-previous
		}
		_, _ = p.input.Write(append(line, '\n')) // if this fails, the output ends too
	}()
}

// read delivers responses until no request is waiting.
func (p *sharedProcess) read() {
	for isNeeded := true; isNeeded; {
		var result response
		line, err := p.output.ReadBytes('\n')
		isValid := err == nil && json.Unmarshal(line, &result) == nil
		shared.Lock()
		switch {
		case !isValid && p.isGreeted:
			p.failure = errEnded
		case !isValid:
			p.failure = fmt.Errorf(`%s did not answer as "klamm embed --shared" does; it must be klamm %s`, p.program, Version)
		case !p.isGreeted:
			p.isGreeted, p.failure = true, checkVersion(p.program, result.Version)
		case p.waiting[result.ID] != nil:
			p.waiting[result.ID] <- result
			delete(p.waiting, result.ID)
		}
		if p.failure != nil {
			for _, responses := range p.waiting {
				close(responses)
			}
			clear(p.waiting)
		}
		isNeeded = len(p.waiting) > 0
		p.isReading = isNeeded
		shared.Unlock()
	}
}

func environment(stopLimit time.Duration) map[string]string {
	variables := map[string]string{}
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); name != "" {
			variables[name] = value
		}
	}
	variables[stopVariable] = fmt.Sprint(stopLimit.Milliseconds())
	return variables
}
