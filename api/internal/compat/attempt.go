package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// run runs a test until it passes, at most t.attempts times. If no attempt passes, it prints the
// output of the last attempt.
func (s suite) run(ctx context.Context, t test) error {
	for n := 1; ctx.Err() == nil; n++ {
		log, err := s.attempt(ctx, t)
		switch {
		case err == nil:
			if n > 1 {
				fmt.Printf("%s passed on attempt %d\n", t.id(), n)
			}
			return nil
		case n >= t.attempts:
			fmt.Printf("%s", log)
			return fmt.Errorf("%s failed %d times: %w", t.id(), n, err)
		}
	}
	return ctx.Err()
}

// attempt runs a test once in its own process group, and then kills any agents that the test left
// running.
func (s suite) attempt(ctx context.Context, t test) (log []byte, err error) {
	temp, err := os.MkdirTemp(s.dir, "t")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(temp)
	// Write the output to a file. With a pipe, Wait would block for as long as a leftover agent
	// kept the pipe open.
	file, err := os.Create(filepath.Join(temp, "output"))
	if err != nil {
		return nil, err
	}
	defer file.Close()

	// Allow more time than the test's own timeout, so that a hanging test can print its goroutine
	// stacks.
	ctx, cancel := context.WithTimeout(ctx, *timeout+20*time.Second)
	defer cancel()
	c := s.command(ctx, t.pkg, s.path(t.pkg+".test"), "-test.v", "-test.run=^"+t.name+"$", "-test.timeout="+timeout.String(), "-test.parallel=4")
	c.Env = append(c.Env, "TMPDIR="+temp)
	c.Stdout, c.Stderr, c.SysProcAttr = file, file, &syscall.SysProcAttr{Setpgid: true}
	if err := c.Start(); err != nil {
		return nil, err
	}
	failure := c.Wait()
	_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // fails if no process is left
	log, err = os.ReadFile(file.Name())
	if err = errors.Join(failure, err); err == nil && !bytes.Contains(log, []byte("--- PASS: "+t.name+" (")) {
		err = errors.New("the test was skipped")
	}
	return log, err
}
