package klamm

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// A child is a running "klamm embed". It exits when its input closes.
type child struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	output *bufio.Reader
}

func startChild(program string, stopLimit time.Duration, args ...string) (*child, error) {
	cmd := exec.Command(program, args...)
	cmd.Env = append(os.Environ(), fmt.Sprint(stopVariable, "=", stopLimit.Milliseconds()))
	cmd.Stderr = os.Stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	err := errors.Join(inputErr, outputErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("klamm: cannot run %s: %w", program, err)
	}
	return &child{cmd, input, bufio.NewReader(output)}, nil
}

// end closes the input and waits for the exit. It kills a process that takes longer than patience.
func (p *child) end(patience time.Duration) error {
	_ = p.input.Close()
	defer time.AfterFunc(patience, func() { _ = p.cmd.Process.Kill() }).Stop()
	if err := p.cmd.Wait(); err != nil {
		return fmt.Errorf("klamm ended with %w", err)
	}
	return nil
}

// startInOwnProcess starts a cluster in a new process, and returns it with the function that stops it.
func startInOwnProcess(ctx context.Context, program string, spec []byte, stopLimit time.Duration) (ready, func() error, error) {
	p, err := startChild(program, stopLimit, "embed")
	if err != nil {
		return ready{}, nil, err
	}
	lines := make(chan []byte, 1)
	go func() {
		_, _ = p.input.Write(append(spec, '\n')) // if this fails, no line comes
		line, _ := p.output.ReadBytes('\n')
		lines <- line
	}()
	select {
	case <-ctx.Done():
		_ = p.end(0)
		return ready{}, nil, notReadyInTime(ctx)
	case line := <-lines:
		var cluster ready
		if json.Unmarshal(line, &cluster) != nil {
			_ = p.end(withKill(stopLimit))
			return ready{}, nil, notStarted(fmt.Sprintf("%s ended with %v before the cluster was ready; it must be klamm %s", program, p.cmd.ProcessState, Version))
		}
		cause := cmp.Or(cluster.Reason, cluster.Error)
		if err := checkVersion(program, cluster.Version); err != nil {
			cause = err.Error() // it also explains other errors, such as an unknown option
		}
		if cause != "" {
			_ = p.end(withKill(stopLimit))
			return ready{}, nil, notStarted(cause)
		}
		return cluster, func() error { return p.end(withKill(stopLimit)) }, nil
	}
}

// withKill returns how long to wait for a stop, including the kill after a clean stop has reached its limit.
func withKill(stopLimit time.Duration) time.Duration {
	return max(stopLimit, stopLimit+killTimeout) // the sum can overflow
}

func notStarted(cause string) error {
	return fmt.Errorf("klamm did not start: %s", cause)
}

func notReadyInTime(ctx context.Context) error {
	return fmt.Errorf("klamm: the cluster was not ready in time (StartTimeout): %w", ctx.Err())
}
