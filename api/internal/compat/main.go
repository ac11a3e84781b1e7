// Command compat runs the published tests of Consul's Go client against a Muster binary.
//
//	compat [flags] BINARY [PATTERN]
//
// It must run in Muster's main module, whose go.mod selects the client's version; ".ci/compat apisuite" does that.
// tests.txt lists the tests, and PATTERN is a regular expression that selects among them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	jobs    = flag.Int("j", 3, "number of tests that run at a time")
	timeout = flag.Duration("timeout", 150*time.Second, "time limit of one attempt")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func run() error {
	if flag.NArg() < 1 || flag.NArg() > 2 {
		return errors.New("usage: compat [flags] BINARY [PATTERN]")
	}
	pattern, err := regexp.Compile(flag.Arg(1))
	if err != nil {
		return err
	}
	listed, err := parseList(testList)
	if err != nil {
		return err
	}
	selected := slices.DeleteFunc(slices.Clone(listed), func(t test) bool { return t.excluded || !pattern.MatchString(t.id()) })
	if len(selected) == 0 {
		return fmt.Errorf("no test matches %q", pattern)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Keep the name short, because a test creates a Unix socket in this directory, and socket paths
	// have a length limit.
	dir, err := os.MkdirTemp("", "as")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s := suite{dir}
	if err := s.prepare(ctx, flag.Arg(0)); err != nil {
		return err
	}
	built, err := s.build(ctx)
	if err != nil {
		return err
	}
	if err := checkList(listed, built); err != nil {
		return err
	}
	return runAll(ctx, s, selected)
}

// runAll runs tests concurrently, and fails unless all pass.
func runAll(ctx context.Context, s suite, tests []test) error {
	var group sync.WaitGroup
	var passed atomic.Int64
	failures := make([]error, len(tests))
	slots := make(chan struct{}, max(1, *jobs))
	for i, t := range tests {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			failures[i] = s.run(ctx, t)
			if failures[i] == nil {
				passed.Add(1)
			}
		})
	}
	group.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	fmt.Printf("%d of %d client tests passed\n", passed.Load(), len(tests))
	return errors.Join(failures...)
}
