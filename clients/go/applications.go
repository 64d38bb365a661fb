package klamm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// cleanupTime is how long an application that may be crashing gets to end by itself, so that its own error fails the test.
const cleanupTime = 2 * time.Second

// How long a consumer gets from its last commit to its departure. A command gets more, because SIGTERM can erase its error.
const (
	functionClosingTime = 30 * time.Millisecond
	commandClosingTime  = 250 * time.Millisecond
)

// An Application is the program under test, as [Cluster.Run] or [Cluster.RunCommand] has started it.
// It is stopped with the test that has started it, or else with its cluster.
//
// Its crash is returned once: by the current or next wait, or else by Stop or Wait. A crash that nothing has
// returned fails the test.
type Application struct {
	cluster   *Cluster // that of the test that has started it, if that is known
	name      string
	isOfTest  bool
	isCommand bool
	// begin starts a launch. The function that it returns blocks until the launch ends, and returns its crash.
	begin      func(*launch) (func() error, error)
	current    atomic.Pointer[launch]
	restarting sync.Mutex
	crash      error // until it has been returned; guarded by the cluster's lock
}

// A launch is one run of an application.
type launch struct {
	name       string
	startedMs  int64
	addresses  ready // those that a command gets
	stoppedMs  atomic.Int64
	leftGroup  atomic.Pointer[string] // a group that some consumer had left unasked before the stop
	interrupt  func()
	process    *process // nil for a function
	isStopping atomic.Bool
	isEnding   atomic.Bool // the application has returned or exited, but its outcome may not be recorded yet
	ended      chan struct{}
}

// A wait is a running control that a crash must end.
type wait struct {
	test   *watch
	cancel context.CancelFunc
	crash  error
}

// Run runs a function in a goroutine, and cancels its context to stop it.
// If the function panics or returns an error, other than that cancellation, the application has crashed.
//
//	cluster.Run(func(ctx context.Context) error { return billing.Serve(ctx, cluster.BootstrapServers()) })
func (c *Cluster) Run(function func(context.Context) error) *Application {
	name := path.Base(runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name())
	a := c.newApplication(strings.TrimSuffix(name, "-fm"), func(l *launch) (func() error, error) {
		ctx, cancel := context.WithCancel(context.Background())
		l.interrupt = cancel
		return func() error {
			defer cancel()
			err := callFunction(ctx, function)
			l.isEnding.Store(true)
			if err != nil && l.isStopping.Load() && isOnlyCancellation(err) {
				c.warnOfCanceledWork(l.name, err, l.stoppedMs.Load())
				return nil
			}
			return err
		}, nil
	})
	if a.crashWith(a.start()); a.current.Load() == nil { // the cluster is closed
		never := &launch{ended: make(chan struct{})}
		close(never.ended)
		a.current.Store(never)
	}
	return a
}

// callFunction returns the function's error, or an error for its panic.
func callFunction(ctx context.Context, function func(context.Context) error) error {
	result := make(chan error)
	go func() {
		err := errors.New("it has called runtime.Goexit, for example through t.Fatal")
		defer func() {
			if value := recover(); value != nil {
				cause, isError := value.(error)
				if !isError {
					cause = fmt.Errorf("%v", value)
				}
				err = fmt.Errorf("panic: %w\n%s", cause, debug.Stack())
			}
			result <- err
		}()
		err = function(ctx)
	}()
	return <-result
}

func (c *Cluster) newApplication(name string, begin func(*launch) (func() error, error)) *Application {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := &Cluster{clusterState: c.clusterState, test: c.owner()}
	return &Application{cluster: own, name: "the application " + name, isOfTest: len(c.watches) > 0, begin: begin}
}

func (a *Application) start() error {
	c, l := a.cluster, &launch{startedMs: time.Now().UnixMilli(), ended: make(chan struct{})}
	if a.current.Load() == nil {
		if name, err := c.redact(a.name); err == nil { // the cluster recognizes more secrets than commandName
			a.name = name
		}
	}
	l.name = a.name
	if a.isCommand {
		l.addresses = c.currentAddresses()
	}
	c.noteApplication(applicationNote{text: a.name + " starts"})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return fmt.Errorf("klamm: cannot start %s: the cluster is closed", a.name)
	}
	await, err := a.begin(l)
	if err != nil {
		return err
	}
	a.current.Store(l)
	if !slices.Contains(c.applications, a) {
		c.applications = append(c.applications, a)
	}
	go func() {
		defer close(l.ended)
		err := await()
		if err != nil {
			summary, _, _ := strings.Cut(err.Error(), "\n")
			output := ""
			if l.process != nil {
				summary, output = l.process.exitSummary, l.process.outputEnd()
			}
			text := fmt.Sprintf("T%s has crashed: %s", a.name[1:], summary)
			c.noteApplication(applicationNote{text: text, output: output, isCause: true})
			a.crashWith(fmt.Errorf("klamm: %s has crashed: %w", a.name, err))
		} else if !l.isStopping.Load() {
			c.noteApplication(applicationNote{text: a.name + " has ended without an error", hasEnded: true})
		}
	}()
	return nil
}

// crashWith gives an error to the running waits. It keeps the error if there are none, or if Stop is about to
// return it. It ignores nil.
func (a *Application) crashWith(err error) {
	if err == nil {
		return
	}
	c := a.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	waits := slices.DeleteFunc(slices.Clone(c.waits), func(w *wait) bool { return !a.concerns(w.test) })
	if l := a.current.Load(); len(waits) == 0 || (l != nil && l.isStopping.Load()) {
		a.crash = err
		return
	}
	for _, w := range waits {
		w.crash = errors.Join(w.crash, err)
		w.cancel()
	}
}

// concerns reports whether the application is a test's own or a shared one. It is true if the test is not known.
func (a *Application) concerns(test *watch) bool {
	owner := a.cluster.test
	return owner == nil || test == nil || test.isWithin(owner) || owner.isWithin(test)
}

func (a *Application) takeCrash() error {
	a.cluster.mu.Lock()
	defer a.cluster.mu.Unlock()
	crash := a.crash
	a.crash = nil
	return crash
}

// IsRunning reports whether the application is running.
func (a *Application) IsRunning() bool {
	select {
	case <-a.current.Load().ended:
		return false
	default:
		return true
	}
}

// Stop cancels a function's context, or sends SIGTERM to a command and its children, and waits until they have ended.
// It waits until the context's deadline, or else for 10 s, and then kills a command and returns an error.
// A failure during the shutdown is a crash, such as a panic. If klamm cannot tell, it prints a warning.
// It also prints the error that it returns, because a deferred call discards it.
func (a *Application) Stop(ctx context.Context) error { return a.cluster.warnOfFailure(a.stop(ctx)) }

func (a *Application) stop(ctx context.Context) error {
	l := a.current.Load()
	a.lookForCrash(ctx, l)
	if a.IsRunning() && l.isStopping.CompareAndSwap(false, true) {
		a.cluster.noteApplication(applicationNote{text: "the test stops " + a.name})
		l.stoppedMs.Store(time.Now().UnixMilli())
		l.interrupt()
		defer func() { a.cluster.lastStopMs.Store(time.Now().UnixMilli()) }()
	} else if !a.IsRunning() && !l.isStopping.Swap(true) {
		_, _ = a.cluster.redact("the test stops " + a.name) // keeps later timeouts from naming it, without a line in the timeline
	}
	if err := l.await(ctx); err != nil {
		hint := "it must return when its context is canceled"
		if l.process != nil {
			hint, _ = "it has not exited after SIGTERM, and was killed", a.Kill()
		}
		return fmt.Errorf("klamm: %s did not stop in time: %s: %w", a.name, hint, err)
	}
	return a.takeCrash()
}

// lookForCrash lets a crash that is under way finish, because the request to stop could erase its error.
func (a *Application) lookForCrash(ctx context.Context, l *launch) {
	if !a.IsRunning() || l.isStopping.Load() {
		return
	}
	closingTime := functionClosingTime
	if l.process != nil {
		closingTime = commandClosingTime
	}
	group := a.cluster.groupLeftUnasked(l.startedMs, min(closingTime, timeoutOf(ctx, "")/4))
	if group == "" {
		return
	}
	l.leftGroup.Store(&group)
	select {
	case <-l.ended:
	case <-time.After(min(cleanupTime, timeoutOf(ctx, "")/4)): // the shutdown shares the context's deadline
	}
}

// Kill sends SIGKILL to a command and its children, and waits until they have ended. A function cannot be killed.
func (a *Application) Kill() error {
	l := a.current.Load()
	if l.process == nil {
		return fmt.Errorf("klamm: Kill needs a command, but %s is a function in the test's process", a.name)
	}
	if a.IsRunning() {
		l.isStopping.Store(true)
		l.process.kill()
		<-l.ended
		a.cluster.noteApplication(applicationNote{text: "the test has killed " + a.name})
	}
	return nil
}

// Restart stops the application if it is running, and starts it again.
func (a *Application) Restart(ctx context.Context) error {
	a.restarting.Lock()
	defer a.restarting.Unlock()
	if err := a.stop(ctx); err != nil {
		return err
	}
	return a.start()
}

// Wait waits until the application ends by itself, and returns its crash.
// It waits until the context's deadline, or else for 10 s.
func (a *Application) Wait(ctx context.Context) error {
	if err := a.current.Load().await(ctx); err != nil {
		return fmt.Errorf("klamm: %s is still running: %w", a.name, err)
	}
	return a.takeCrash()
}

// await blocks until the launch has ended, or returns the reason why it has given up.
func (l *launch) await(ctx context.Context) error {
	select {
	case <-l.ended:
		return nil
	default:
	}
	timer := time.NewTimer(timeoutOf(ctx, ""))
	defer timer.Stop()
	select {
	case <-l.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return context.DeadlineExceeded
	}
}

// guard runs a wait. If an application has crashed, or crashes meanwhile, it returns that crash instead.
func (c *Cluster) guard(ctx context.Context, run func(context.Context) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	w := &wait{test: c.owner(), cancel: cancel}
	crashes := c.takeCrashes(func(a *Application) bool { return a.concerns(w.test) })
	if crashes == nil {
		c.waits = append(c.waits, w)
	}
	c.mu.Unlock()
	if crashes != nil {
		return crashes
	}
	defer func() {
		c.mu.Lock()
		c.waits = slices.DeleteFunc(c.waits, func(other *wait) bool { return other == w })
		c.mu.Unlock()
		if w.crash != nil {
			err = w.crash
		} else if failure := (*ControlError)(nil); errors.As(err, &failure) && failure.Status == http.StatusRequestTimeout {
			failure.Message += c.lastOutputs()
		}
	}()
	return run(ctx)
}

// lastOutputs returns the last lines of the running commands, which may explain a timeout.
func (c *Cluster) lastOutputs() (text string) {
	c.mu.Lock()
	all := slices.Clone(c.applications)
	c.mu.Unlock()
	for _, a := range all {
		if p := a.current.Load().process; p != nil && a.IsRunning() {
			if last := p.lastLines(c); last != "" {
				text += fmt.Sprintf("\nThe last output of %s:\n%s", a.name, last)
			}
		}
	}
	return text
}

// takeCrashes returns the crashes that nothing has returned yet. The caller holds the lock.
func (c *Cluster) takeCrashes(isChosen func(*Application) bool) (crashes error) {
	for _, a := range c.applications {
		if isChosen(a) {
			crashes, a.crash = errors.Join(crashes, a.crash), nil
		}
	}
	return crashes
}

// crashes returns the crashes that nothing has returned yet, including those that are just being recorded.
func (c *Cluster) crashes(isChosen func(*Application) bool) error {
	c.mu.Lock()
	all := slices.Clone(c.applications)
	c.mu.Unlock()
	for _, a := range all {
		if l := a.current.Load(); l.isEnding.Load() && !l.isStopping.Load() {
			<-l.ended
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.takeCrashes(isChosen)
}

// stopApplications stops the applications that are due, latest first, and returns their crashes.
func (c *Cluster) stopApplications(isDue func(*Application) bool) (failures error) {
	c.mu.Lock()
	due := slices.DeleteFunc(slices.Clone(c.applications), func(a *Application) bool { return !isDue(a) })
	c.applications = slices.DeleteFunc(c.applications, isDue)
	c.mu.Unlock()
	slices.Reverse(due)
	for _, a := range due {
		failures = errors.Join(failures, a.stop(context.Background()))
	}
	return failures
}
