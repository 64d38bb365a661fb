package klamm

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	pollInterval = 20 * time.Millisecond
	outputMax    = 4 << 20 // bytes
	// copiedMax limits what is copied to the test's output, because a command in a failure loop prints without end.
	copiedMax  = 100_000
	shownLines = 20
	// outputTime limits the wait for the last output, because a process that has left the group may keep the pipe open.
	outputTime = time.Second
)

var (
	// secretName matches the names of options and settings whose values are secrets. The short words must end the name.
	secretName = regexp.MustCompile(`(?i)passw(?:or)?d|passphrase|secret|jaas(?:[._-]?config)?|credentials?|token|authorization|cookie|user[._-]?info|` +
		`(?:api|access|private|secret|signing|encryption|account|license|keystore|ssl)[._-]?key(?:[._-]?pem)?|` +
		`(?:^|[^a-z])(?:pass|pwd|auth)(?:$|=)|private`)
	urlPassword = regexp.MustCompile(`(://[^\s:/@]*:)[^\s/]+@`)
)

// A Command is a program for [Cluster.RunCommand]. In Args and Env, {bootstrap_servers} stands for the brokers' addresses.
type Command struct {
	// Args has the program and its arguments. No shell is involved.
	Args []string
	// Env has variables in addition to the test's environment.
	Env map[string]string
	// Dir is the working directory.
	Dir string
	// StopStatus is the status with which the program exits when it is stopped, as in klamm.Status(1).
	// Any other status is then a crash. A signal counts as 128 plus its number.
	StopStatus *int
}

// Status returns a value for the StopStatus of a [Command].
func Status(status int) *int { return &status }

// RunCommand runs a program, and copies its output to the test's standard output. An exit status other than 0 is a crash.
//
// The program gets the brokers' addresses in KAFKA_BOOTSTRAP_SERVERS, SPRING_KAFKA_BOOTSTRAP_SERVERS and
// KLAMM_BOOTSTRAP_SERVER, and the registry's URL in SCHEMA_REGISTRY_URL and SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL.
//
//	billing, err := cluster.RunCommand(klamm.Command{Args: []string{"./billing", "-brokers={bootstrap_servers}"}})
func (c *Cluster) RunCommand(command Command) (*Application, error) {
	if len(command.Args) == 0 {
		return nil, errors.New("klamm: RunCommand needs a program in Args")
	}
	if command.StopStatus != nil && runtime.GOOS == "windows" {
		c.warn("StopStatus is not checked on Windows, where Stop kills the command")
	}
	command.Args, command.Env = slices.Clone(command.Args), maps.Clone(command.Env)
	words, _ := command.with(c.addresses())
	var a *Application
	a = c.newApplication(commandName(words), func(l *launch) (func() error, error) {
		words, variables := command.with(l.addresses)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir = command.Dir
		cmd.Env = append(append([]string{"PYTHONUNBUFFERED=1"}, cmd.Environ()...), variables...) // the last one counts
		p, err := startProcess(cmd)
		if err != nil {
			return nil, fmt.Errorf("klamm: cannot run %s: %w", words[0], err)
		}
		l.process, l.interrupt = p, p.terminate
		return func() error { return p.await(l, a.cluster, command.StopStatus) }, nil
	})
	a.isCommand = true
	if err := a.start(); err != nil {
		return nil, err
	}
	return a, nil
}

// with returns the words and the variables of a command for a cluster's addresses.
func (command Command) with(addresses ready) (words, variables []string) {
	servers := addresses.BootstrapServers
	fill := strings.NewReplacer("{bootstrap_servers}", servers).Replace
	for _, word := range command.Args {
		words = append(words, fill(word))
	}
	variables = []string{"KAFKA_BOOTSTRAP_SERVERS=" + servers, "SPRING_KAFKA_BOOTSTRAP_SERVERS=" + servers, "KLAMM_BOOTSTRAP_SERVER=" + servers}
	if registry, _, _ := strings.Cut(cmp.Or(addresses.AvailableRegistry, addresses.Registry), ","); registry != "" {
		variables = append(variables, "SCHEMA_REGISTRY_URL="+registry, "SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL="+registry)
	}
	for name, value := range command.Env {
		variables = append(variables, name+"="+fill(value))
	}
	return words, variables
}

// commandName returns the beginning of a command line for errors and the report.
// It hides the values in arguments such as "--password x" and "-Dsasl.password=x".
func commandName(words []string) string {
	line := filepath.Base(words[0])
	for i, word := range words[1:] {
		if before := words[i]; strings.HasPrefix(before, "-") && !strings.Contains(before, "=") && secretName.MatchString(before) {
			word = "<hidden>"
		} else if name := secretName.FindStringIndex(word); name != nil {
			if rest, _, hasValue := strings.Cut(word[name[0]+1:], "="); hasValue {
				word = word[:name[0]+1] + rest + "=<hidden>"
			}
		}
		line += " " + urlPassword.ReplaceAllString(word, "${1}<hidden>@")
	}
	shown, _, _ := strings.Cut(fmt.Sprintf("%.100s", line), "\n")
	if shown != line {
		shown += "..."
	}
	return "`" + shown + "`"
}

// Output returns the last 4 MB that a command has printed since its latest start, on standard output and standard error.
// It warns if there was more. It is empty for a function.
func (a *Application) Output() string {
	if p := a.current.Load().process; p != nil {
		output := p.printed()
		if p.isCut.Load() && !p.hasWarnedOfCut.Swap(true) {
			a.cluster.warn("the output of %s lacks its beginning, because klamm keeps only the last 4 MB: "+
				"to search all of it, let the command write to a file", a.name)
		}
		return output
	}
	return ""
}

// PID returns the process id of a command's latest start, or 0 for a function.
func (a *Application) PID() int {
	if p := a.current.Load().process; p != nil {
		return p.cmd.Process.Pid
	}
	return 0
}

// A process is one run of a command.
type process struct {
	cmd      *exec.Cmd
	tree     *processTree
	isKilled atomic.Bool
	copied   chan struct{} // closed when the output has ended
	// exitSummary says how a failed command has exited, without its output. It is set by await.
	exitSummary string

	isCut, hasWarnedOfCut atomic.Bool

	mu        sync.Mutex
	output    []byte
	sinceStop int // the number of bytes printed since terminate
}

func startProcess(cmd *exec.Cmd) (*process, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	cmd.Stdout, cmd.Stderr = writer, writer
	tree, err := startTree(cmd)
	if err != nil {
		_ = reader.Close()
		return nil, err
	}
	p := &process{cmd: cmd, tree: tree, copied: make(chan struct{})}
	go p.copyOutput(reader)
	return p, nil
}

func (p *process) copyOutput(pipe *os.File) {
	defer close(p.copied)
	defer pipe.Close()
	for chunk, room := make([]byte, 8192), copiedMax; ; {
		size, err := pipe.Read(chunk)
		if err != nil {
			return
		}
		p.mu.Lock()
		p.output = append(p.output, chunk[:size]...)
		p.sinceStop += size
		p.isCut.CompareAndSwap(false, len(p.output) > outputMax)
		p.output = p.output[max(len(p.output)-outputMax, 0):]
		p.mu.Unlock()
		if room > 0 {
			_, _ = os.Stdout.Write(chunk[:size])
			if room -= size; room <= 0 {
				fmt.Println("\n[klamm omits the command's further output]")
			}
		}
	}
}

func (p *process) printed() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return string(p.output)
}

func (p *process) printedAroundStop() (before, after string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	stoppedAt := max(len(p.output)-p.sinceStop, 0)
	return string(p.output[:stoppedAt]), string(p.output[stoppedAt:])
}

func (p *process) terminate() {
	p.mu.Lock()
	p.sinceStop = 0
	p.mu.Unlock()
	p.tree.terminate()
}

func (p *process) kill() {
	p.isKilled.Store(true)
	p.tree.kill()
}

// await blocks until the command has exited, kills the processes that it has left, and returns its crash.
func (p *process) await(l *launch, c *Cluster, stopStatus *int) error {
	err := p.cmd.Wait()
	l.isEnding.Store(true)
	wasStopping, wasKilled := l.isStopping.Load(), p.isKilled.Load()
	// A wrapper script may exit before the application has shut down. The output ends when both have.
	for wasStopping && !p.isKilled.Load() && p.tree.hasProcesses() && !p.awaitOutput(pollInterval) {
	}
	p.tree.close()
	p.awaitOutput(outputTime)
	before, after := p.printedAroundStop()
	var status *int
	when := ""
	wasKilled = wasKilled || (wasStopping && runtime.GOOS == "windows") // Windows has no SIGTERM
	if wasStopping && !wasKilled && p.cmd.ProcessState != nil {
		status = Status(stoppedStatus(p.cmd.ProcessState))
		when = " after SIGTERM"
		if stopStatus != nil {
			when += fmt.Sprintf(" (its StopStatus is %d)", *stopStatus)
		}
	}
	judged := verdict{HasFailed: true}
	if err == nil || wasKilled || status != nil {
		judged = c.judgeShutdown(status, stopStatus, before, after, l.leftGroup.Load())
	}
	if judged == (verdict{}) {
		return nil
	}
	how, output := when+", and has printed nothing", ""
	if last := p.lastLines(c); last != "" {
		how, output = when, ". Its last output:\n"+last
	}
	if !judged.HasFailed {
		c.warn("%s may have failed: %s\nthe command has ended with %v%s%s", l.name, judged.Reason, p.cmd.ProcessState, how, output)
		return nil
	}
	if err == nil {
		err = errors.New("exit status 0")
	}
	p.exitSummary = fmt.Sprintf("the command has ended with %v%s", err, how)
	return fmt.Errorf("the command has ended with %w%s%s", err, how, output)
}

// outputEnd returns the end of the output, with its secrets.
func (p *process) outputEnd() string {
	output := p.printed()
	return strings.TrimSpace(output[max(len(output)-copiedMax, 0):])
}

// lastLines returns the end of the output, in which the cluster has hidden the secrets.
func (p *process) lastLines(c *Cluster) string {
	output := p.outputEnd()
	if output == "" {
		return ""
	}
	output, err := c.redact(output)
	if err != nil {
		return "(omitted: the cluster could not hide its secrets)"
	}
	lines := strings.Split(output, "\n")
	return strings.Join(lines[max(len(lines)-shownLines, 0):], "\n")
}

// awaitOutput reports whether the output has ended within the limit.
func (p *process) awaitOutput(limit time.Duration) bool {
	select {
	case <-p.copied:
		return true
	case <-time.After(limit):
		return false
	}
}
