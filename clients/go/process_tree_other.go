//go:build !unix

package klamm

import (
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
)

// A processTree is a program together with the processes that it starts.
// Windows has no SIGTERM, so stopping them kills them. They survive if the test is killed.
type processTree struct {
	root     *os.Process
	isClosed atomic.Bool
}

func startTree(cmd *exec.Cmd) (*processTree, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &processTree{root: cmd.Process}, nil
}

func (t *processTree) terminate() { t.kill() }

// stoppedStatus ignores the exit status of a stopped process, because terminate kills.
func stoppedStatus(*os.ProcessState) int { return 0 }

func (t *processTree) kill() {
	if !t.isClosed.Load() {
		_ = exec.Command("taskkill", "/T", "/F", "/PID", strconv.Itoa(t.root.Pid)).Run()
		_ = t.root.Kill()
	}
}

func (t *processTree) hasProcesses() bool { return false }

func (t *processTree) close() { t.isClosed.Store(true) }
