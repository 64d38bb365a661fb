//go:build unix

package klamm

import (
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
)

// A processTree is a program in its own process group, together with the processes that it starts.
type processTree struct {
	pid int
	// The watchdog is a shell that kills the group when its input closes, which also happens if the test is killed.
	watchdog *exec.Cmd
	isClosed atomic.Bool
}

func startTree(cmd *exec.Cmd) (*processTree, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	tree := &processTree{pid: cmd.Process.Pid}
	tree.watchdog = exec.Command("/bin/sh", "-c", fmt.Sprintf("read -r line; kill -s KILL -- -%d", tree.pid))
	tree.watchdog.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	_, err := tree.watchdog.StdinPipe() // the Cmd keeps it open until Wait
	if err == nil {
		err = tree.watchdog.Start()
	}
	if err != nil {
		tree.kill()
		_ = cmd.Wait()
		return nil, err
	}
	return tree, nil
}

func (t *processTree) terminate() { t.signal(syscall.SIGTERM) }

// stoppedStatus returns the exit status of a stopped process as a shell reports it: a signal gives 128 plus its number.
func stoppedStatus(state *os.ProcessState) int {
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return state.ExitCode()
}

func (t *processTree) kill() { t.signal(syscall.SIGKILL) }

func (t *processTree) hasProcesses() bool { return t.signal(0) }

// close kills the processes that are left.
func (t *processTree) close() {
	t.kill()
	t.isClosed.Store(true) // afterwards, another process may get the id
	_ = t.watchdog.Process.Kill()
	_ = t.watchdog.Wait()
}

func (t *processTree) signal(number syscall.Signal) bool {
	return !t.isClosed.Load() && syscall.Kill(-t.pid, number) == nil
}
