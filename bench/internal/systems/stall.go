package systems

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"syscall"
	"time"
)

// DelaySyncs makes each sync of the server's processes take longer, until ctx ends. It needs strace.
func (s *Server) DelaySyncs(ctx context.Context, delay time.Duration) error {
	return delaySyncs(ctx, delay, s.processes...)
}

func straceArgs(delay time.Duration) []string {
	const calls = "fsync,fdatasync,syncfs,sync_file_range,msync"
	return []string{"-f", "-o", "/dev/null", "-e", "trace=" + calls, "-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds())}
}

func delaySyncs(ctx context.Context, delay time.Duration, processes ...*process) error {
	args := straceArgs(delay)
	for _, p := range processes {
		args = append(args, "-p", fmt.Sprint(p.cmd.Process.Pid))
	}
	cmd := exec.CommandContext(ctx, "strace", args...) // when it is killed, the kernel resumes the delayed calls
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if ctx.Err() == nil {
		return errors.Join(fmt.Errorf("strace exited early: %s", out[max(0, len(out)-2000):]), err)
	}
	return nil
}
