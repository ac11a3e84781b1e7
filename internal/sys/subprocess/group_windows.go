package subprocess

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// resumeProcess resumes a suspended process. The documented function ResumeThread needs the handle
// of the main thread, which package os closes.
var resumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess")

// job is a job object, which holds a program and all of its descendants.
type job windows.Handle

// start starts a program in a new job. When the command's context is done, all processes of the job
// are killed at once, because Windows has no request to terminate that every program receives.
// Windows also kills them if this process dies before it calls finish.
//
// The caller must call finish after the program has exited. Its argument says whether to kill the
// remaining descendants.
func (c *Command) start(cmd *exec.Cmd) (finish func(kill bool), err error) {
	handle, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, fmt.Errorf("cannot create a job object: %w", err)
	}
	group := job(handle)
	// The program starts suspended. Otherwise, it could start a child before it is in the job.
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED, CmdLine: shellCommandLine(cmd.Args)}
	cmd.Cancel = func() error {
		_ = windows.TerminateJobObject(handle, 1)
		_ = cmd.Process.Kill() // the program may not be in the job yet
		return nil
	}
	if err := cmd.Start(); err != nil {
		_ = windows.CloseHandle(handle)
		return nil, err
	}
	var adoptErr error
	err = cmd.Process.WithHandle(func(process uintptr) { adoptErr = group.adopt(process) })
	if err = errors.Join(err, adoptErr); err != nil {
		_, _, _ = cmd.Process.Kill(), cmd.Wait(), windows.CloseHandle(handle)
		return nil, fmt.Errorf("cannot run %s in a job object: %w", cmd.Path, err)
	}
	return group.finish, nil
}

// shellCommandLine returns the command line for arguments that [Shell] has built, and "" for any
// others. Package exec would escape the quotes in the shell's text with backslashes, which cmd.exe
// does not understand. With the flag /S, cmd.exe removes only the outer quotes.
func shellCommandLine(args []string) string {
	if text := args[len(args)-1]; slices.Equal(args, Shell(text)) {
		return `cmd /S /C "` + text + `"`
	}
	return ""
}

// adopt puts a suspended process into the job, and resumes the process.
func (j job) adopt(process uintptr) error {
	if err := j.setLimits(windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE); err != nil {
		return err
	}
	if err := windows.AssignProcessToJobObject(windows.Handle(j), windows.Handle(process)); err != nil {
		return err
	}
	if status, _, _ := resumeProcess.Call(process); status != 0 {
		return windows.NTStatus(status)
	}
	return nil
}

// setLimits replaces the job's flags. They must not let a child leave the job, because the shells
// of Cygwin and Git for Windows would then start every program outside of it.
func (j job) setLimits(flags uint32) error {
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = flags
	return jobCall(setJobInformation, j, windows.JobObjectExtendedLimitInformation, &limits)
}

// finish closes the job. It either kills the remaining processes, or lets them continue.
func (j job) finish(kill bool) {
	defer windows.CloseHandle(windows.Handle(j))
	if !kill {
		_ = j.setLimits(0)
		return
	}
	_ = windows.TerminateJobObject(windows.Handle(j), 1)
	for i := 0; i < reapAttempts && j.running(); i++ {
		time.Sleep(reapPause)
	}
}

// running reports whether the job still has a process.
func (j job) running() bool {
	var counts struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		_      [4]int64
		_      [2]uint32
		active uint32
		_      uint32
	}
	return jobCall(queryJobInformation, j, windows.JobObjectBasicAccountingInformation, &counts) == nil && counts.active > 0
}

// Package windows has wrappers for these functions, but they take the address of the structure as an
// integer, which becomes invalid if Go moves the stack.
var (
	kernel32            = windows.NewLazySystemDLL("kernel32.dll")
	setJobInformation   = kernel32.NewProc("SetInformationJobObject")
	queryJobInformation = kernel32.NewProc("QueryInformationJobObject")
)

// jobCall calls setJobInformation or queryJobInformation. Only the latter reads the last argument.
func jobCall[T any](function *windows.LazyProc, j job, class uintptr, information *T) error {
	if ok, _, err := function.Call(uintptr(j), class, uintptr(unsafe.Pointer(information)), unsafe.Sizeof(*information), 0); ok == 0 {
		return err
	}
	return nil
}
